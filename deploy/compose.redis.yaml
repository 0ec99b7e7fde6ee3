# Adds the Redis port to the nodes of compose.yaml. The port needs a token, and then the HTTP API needs one too.
#
#   TOKEN=$(openssl rand -hex 32)
#   echo "tokens: [{name: app, role: take, token: '$TOKEN'}]" > deploy/tokens.yaml
#   docker compose -f deploy/compose.yaml -f deploy/compose.redis.yaml up --build
#   redis-cli -u "redis://default:$TOKEN@127.0.0.1:6381" CL.THROTTLE user:42 19 100 60

x-environment: &environment
  JATAH_REDIS_BIND: 0.0.0.0:6379
  JATAH_TOKENS_FILE: /run/secrets/tokens

services:
  n1:
    environment: *environment
    ports: ["127.0.0.1:6381:6379"]
    secrets: [tokens]
  n2:
    environment: *environment
    ports: ["127.0.0.1:6382:6379"]
    secrets: [tokens]
  n3:
    environment: *environment
    ports: ["127.0.0.1:6383:6379"]
    secrets: [tokens]

secrets:
  tokens:
    file: ./tokens.yaml
