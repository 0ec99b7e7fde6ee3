limits:
  - {name: requests, rate: 60/min}
  - {name: tokens, rate: 40000/min}
  # The gateway sends each customer's own amount.
  - {name: budget, rate: 100000/month, algorithm: fixed_window, calendar: month}
