# For the profile monitoring of ../peers.compose.yaml.
global:
  scrape_interval: 15s
rule_files: [prometheus-rules.yaml]
scrape_configs:
  - job_name: jatah
    dns_sd_configs: # The name of a service resolves to all of its containers.
      - {names: [hello], type: A, port: 9090}
