# Istio's ingress gateway asks the Service jatah in the namespace jatah. See docs/how-to/proxies/envoy-rate-limit.md.
apiVersion: networking.istio.io/v1alpha3
kind: EnvoyFilter
metadata:
  name: jatah
  namespace: istio-system # the namespace of the gateway's pods
spec:
  workloadSelector:
    labels: {istio: ingressgateway}
  configPatches:
    - applyTo: HTTP_FILTER
      match:
        context: GATEWAY
        listener:
          filterChain:
            filter:
              name: envoy.filters.network.http_connection_manager
              subFilter: {name: envoy.filters.http.router}
      patch:
        operation: INSERT_BEFORE
        value:
          name: envoy.filters.http.ratelimit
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
                envoy_grpc:
                  cluster_name: outbound|8081||jatah.jatah.svc.cluster.local # Istio makes it from the Service
                  authority: jatah.jatah.svc.cluster.local
                initial_metadata: [{key: authorization, value: Bearer YOUR_TOKEN}] # a token with the role take
    - applyTo: VIRTUAL_HOST # all hosts of the gateway
      match: {context: GATEWAY}
      patch:
        operation: MERGE
        value:
          rate_limits: # each item makes one descriptor
            - actions: [{remote_address: {}}]
