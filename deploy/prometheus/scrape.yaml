# Prometheus scrape job for Orama. Add this file to `scrape_config_files` (Prometheus 2.43 or later), or copy the job.
#
# The Helm chart's pods have prometheus.io/* annotations, and need no job if Prometheus discovers pods by annotation.

scrape_configs:
  - job_name: orama
    metrics_path: /metrics
    scrape_interval: 15s
    # The nodes' ORAMA_METRICS_TOKEN. Without it, namespaces and functions have pseudonyms.
    authorization:
      credentials_file: /etc/prometheus/orama-token
    static_configs:
      # host:port of every node's --metrics-addr
      - targets: ["n1:9090", "n2:9090", "n3:9090"]
