# An Ingress whose controller asks Jatah about each request. See docs/how-to/proxies.md#ingress-nginx.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  annotations:
    nginx.ingress.kubernetes.io/auth-url: http://jatah.default.svc.cluster.local:8080/v1/forward-auth?deny_status=403
    nginx.ingress.kubernetes.io/auth-proxy-set-headers: default/jatah-headers
    # The application gets these headers from the node or not at all, whatever the client sends.
    nginx.ingress.kubernetes.io/auth-response-headers: Jatah-Soft,Jatah-Blocked,Jatah-Status,Jatah-Token,Jatah-User
    # The two snippets turn the node's 403 into a 429 with Retry-After. Any other 403 stays, such as for an allow list.
    # If your controller forbids snippets, remove them and turn off h2c in the application.
    nginx.ingress.kubernetes.io/configuration-snippet: |
      auth_request_set $jatah_status $upstream_status;
      auth_request_set $jatah_meant $upstream_http_jatah_status;
      auth_request_set $jatah_retry $upstream_http_retry_after;
      auth_request_set $jatah_ratelimit $upstream_http_ratelimit;
      error_page 403 = @denied;
      # Only WebSocket may upgrade a connection. After an upgrade to h2c, nginx would not see the requests.
      if ($http_upgrade !~* "^(websocket)?$") {
        set $http_upgrade "";
      }
    nginx.ingress.kubernetes.io/server-snippet: |
      location @denied {
        if ($jatah_meant = 503) {
          add_header Retry-After $jatah_retry always;
          add_header Access-Control-Allow-Origin * always;
          add_header Access-Control-Expose-Headers Retry-After always;
          return 503;
        }
        if ($jatah_status ~ "403$") {
          add_header Retry-After $jatah_retry always;
          add_header RateLimit $jatah_ratelimit always;
          add_header Access-Control-Allow-Origin * always;
          add_header Access-Control-Expose-Headers "Retry-After, RateLimit" always;
          return 429;
        }
        return 403;
      }
spec:
  ingressClassName: nginx
  rules:
    - host: shop.example
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: app, port: {number: 3000}}}}
---
# Removes headers that a client must not set. X-User is the nodes' account_header.
apiVersion: v1
kind: ConfigMap
metadata:
  name: jatah-headers
data:
  X-User: ""
  X-Forwarded-Method: ""
  X-Forwarded-Uri: ""
  X-Forwarded-Host: ""
  # An access token. Whoever can read this ConfigMap can use it, so give it only the role take.
  Jatah-Token: "YOUR_TOKEN"
