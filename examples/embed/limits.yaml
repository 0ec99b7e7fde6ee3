limits:
  - name: api
    rate: 5/h
