# The release that TestOperations runs under load.
existingSecret: jatah
tokens: {secretName: jatah-tokens}
envoy: {enabled: true, files: {shop.yaml: "domain: shop"}}
resources:
  requests: {cpu: 100m} # so that all pods fit on two cores
config:
  limits:
    - {name: web, rate: 100/min, burst: 20} # The test changes this one.
    - {name: visitors, rate: 10/day, fallback: wait} # The load counts this one: see probe/load.go.
