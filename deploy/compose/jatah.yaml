# The limits of the nodes in ../compose.yaml and ../peers.compose.yaml, which set the rest.
limits:
  - name: api
    rate: 100/min
    burst: 20
