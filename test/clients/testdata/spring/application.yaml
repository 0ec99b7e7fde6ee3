logging.level.root: warn
spring.cloud.gateway.server.webflux.routes:
  - id: api
    uri: forward:/ok
    predicates: ["Path=/gateway/**"]
    filters:
      - name: RequestRateLimiter # two requests an hour
        args:
          redis-rate-limiter.replenishRate: 1
          redis-rate-limiter.requestedTokens: 1800
          redis-rate-limiter.burstCapacity: 3600
