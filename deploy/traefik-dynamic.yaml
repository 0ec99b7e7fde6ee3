# Traefik 3 that checks with a Jatah node for each request, before the application sees it.
# This is a dynamic configuration for the file provider. It expects an entry point named web.
# Do not name it traefik.yaml: Traefik would read it as its static configuration.
#
# On the nodes, with the address of Traefik as the node sees it:
#   trusted_proxies: [127.0.0.1]
#   edge:
#     rules: [...]

http:
  routers:
    app:
      rule: PathPrefix(`/`)
      entryPoints: [web]
      middlewares: [no-upgrade, no-claims, jatah]
      service: app
    # Traefik tries the longer rule first.
    app-websocket:
      rule: PathPrefix(`/`) && HeaderRegexp(`Upgrade`, `(?i)^websocket$`)
      entryPoints: [web]
      middlewares: [only-websocket, no-claims, jatah]
      service: app

  middlewares:
    # Only WebSocket may upgrade a connection. After an upgrade to h2c, Traefik would not see the requests.
    no-upgrade:
      headers: {customRequestHeaders: {Connection: "", Upgrade: ""}}
    only-websocket:
      headers: {customRequestHeaders: {Connection: Upgrade, Upgrade: websocket}}
    # Removes headers that a client must not set: the nodes' account_header, and other names for the request.
    no-claims:
      headers:
        customRequestHeaders:
          X-User: ""
          # ForwardAuth sets these three. With trustForwardHeader, it would keep what a client has sent.
          X-Forwarded-Host: ""
          X-Forwarded-Method: ""
          X-Forwarded-Uri: ""
          X-Original-Method: ""
          X-Original-Uri: ""
          X-Original-Url: ""
          # If the nodes require access tokens (authResponseHeadersRegex keeps it from the application):
          # Jatah-Token: "YOUR_TOKEN"
    jatah:
      forwardAuth:
        # ForwardAuth cannot try a second address. So ask a sidecar on this host, which outlives the servers.
        address: http://127.0.0.1:8080/v1/forward-auth
        trustForwardHeader: false
        # These go to the application. Traefik cannot add them to the response of an allowed request.
        authResponseHeaders: [RateLimit, RateLimit-Policy]
        # Passes on the node's Jatah-Soft, and removes every header of the client that matches, such as Jatah_Soft.
        authResponseHeadersRegex: (?i)^jatah

  services:
    app:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:3000
