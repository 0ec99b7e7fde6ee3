# The limits of the nodes in ../compose.yaml, which sets the rest.
limits:
  - name: api
    rate: 100/min
    burst: 20
