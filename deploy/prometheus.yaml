# Scrapes three agents. Put prometheus-alerts.yaml and copies of the agents' read-token and cert.pem beside this file.
rule_files: [prometheus-alerts.yaml]
scrape_configs:
  - job_name: odeon
    scrape_interval: 15s
    scheme: https
    tls_config: { ca_file: cert.pem, server_name: odeon }
    authorization:
      credentials_file: read-token
    static_configs:
      - targets: ["10.0.0.1:7480", "10.0.0.2:7480", "10.0.0.3:7480"]
