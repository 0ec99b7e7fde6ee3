limits:
  - {name: visitors, rate: 5/h}
