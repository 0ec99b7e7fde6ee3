# Envoy that asks the rate limit service of three nodes. See docs/how-to/proxies/envoy-rate-limit.md.
# Set envoy.all_or_none on the nodes.
static_resources:
  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 80}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: web
          use_remote_address: true # without it, clients choose their address
          # Other spellings of a path must not avoid the limits of its route.
          normalize_path: true
          merge_slashes: true
          path_with_escaped_slashes_action: UNESCAPE_AND_REDIRECT
          route_config:
            virtual_hosts:
            - name: app
              domains: ["*"]
              rate_limits: # each item makes one descriptor
              - actions: [{remote_address: {}}]
              routes:
              - match: {prefix: /v1/chat, case_sensitive: false}
                route: {cluster: app, timeout: 300s}
                typed_per_filter_config:
                  envoy.filters.http.ratelimit:
                    "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimitPerRoute
                    rate_limits: # these replace the list of the virtual host
                    - actions: [{remote_address: {}}]
                    # Before the request: check the budget, and charge nothing.
                    - actions: [{request_headers: {header_name: x-user-id, descriptor_key: model_user}}]
                      hits_addend: {number: 0}
                    # After the response: charge what the application has reported.
                    - actions: [{request_headers: {header_name: x-user-id, descriptor_key: model_user}}]
                      hits_addend: {format: "%RESP(x-tokens-used)%"}
                      apply_on_stream_done: true
              - match: {prefix: /}
                route: {cluster: app}
          http_filters:
          # Your authentication goes here. It must set x-user-id, and replace the value that a client has sent.
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: shop
              timeout: 0.1s
              failure_mode_deny: true # If no node answers, deny. With false, such requests pass without a limit.
              status_on_error: {code: ServiceUnavailable}
              enable_x_ratelimit_headers: DRAFT_VERSION_03
              rate_limit_service:
                transport_api_version: V3
                grpc_service:
                  envoy_grpc: {cluster_name: jatah}
                  initial_metadata: [{key: authorization, value: Bearer YOUR_TOKEN}] # a token with the role take
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
  - name: jatah
    connect_timeout: 0.2s
    typed_extension_protocol_options: # gRPC needs HTTP/2
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}
    health_checks:
    - {timeout: 1s, interval: 1s, unhealthy_threshold: 1, healthy_threshold: 1, grpc_health_check: {}}
    load_assignment:
      cluster_name: jatah
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 10.0.0.1, port_value: 8081}}}
        - endpoint: {address: {socket_address: {address: 10.0.0.2, port_value: 8081}}}
        - endpoint: {address: {socket_address: {address: 10.0.0.3, port_value: 8081}}}
  - name: app
    load_assignment:
      cluster_name: app
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 3000}}}
