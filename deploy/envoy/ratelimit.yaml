# The rules for envoy.yaml and istio.yaml, in the format of envoyproxy/ratelimit. See docs/how-to/envoy-rate-limit.md.
domain: shop
descriptors:
  - key: masked_remote_address # an IPv4 address, or the /64 of an IPv6 address
    rate_limit: {unit: minute, requests_per_unit: 100}
  - key: model_user # the tokens of a language model
    rate_limit: {unit: day, requests_per_unit: 200000}
