# Scrapes three agents. Put prometheus-alerts.yaml and a copy of the agents' read-only token beside this file.
rule_files: [prometheus-alerts.yaml]
scrape_configs:
  - job_name: odeon
    scrape_interval: 15s
    authorization:
      credentials_file: read-token
    static_configs:
      - targets: ["10.0.0.1:7480", "10.0.0.2:7480", "10.0.0.3:7480"]
