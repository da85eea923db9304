# The variant of prometheus.yml for services that require mTLS (docker-compose.tls.yml).
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: dockyard
    scheme: https
    tls_config: {ca_file: /secrets/tls/ca.crt, cert_file: /secrets/tls/tls.crt, key_file: /secrets/tls/tls.key}
    file_sd_configs:
      - files: [targets.yml]
