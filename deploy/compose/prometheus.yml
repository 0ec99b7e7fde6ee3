# For the profile monitoring of ../compose.yaml.
global:
  scrape_interval: 15s
rule_files: [prometheus-rules.yaml]
scrape_configs:
  - job_name: jatah
    authorization: {credentials_file: /run/secrets/reader}
    static_configs:
      - targets: ["n1:8080", "n2:8080", "n3:8080"]
