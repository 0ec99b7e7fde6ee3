# Values of Envoy Gateway's chart. Its own envoyproxy/ratelimit then counts at the Redis port of the Service jatah in
# the namespace jatah. See docs/how-to/proxies/envoy-rate-limit.md.
config:
  envoyGateway:
    rateLimit:
      backend:
        type: Redis
        redis: {url: "jatah.jatah.svc.cluster.local:6379"}
    provider:
      type: Kubernetes
      kubernetes:
        rateLimitDeployment:
          container:
            env:
              # Otherwise a denied client still spends shared limits.
              - {name: STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT, value: "true"}
              # a token with the role take, from a Secret in the namespace of Envoy Gateway
              - {name: REDIS_AUTH, valueFrom: {secretKeyRef: {name: jatah-token, key: token}}}
