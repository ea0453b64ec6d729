# Settings for a Prometheus that runs on a manager. It finds all nodes through the API socket.
# Each daemon needs the setting `metrics`, with port 9323 (docs/metrics.md).
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert rules and the Grafana dashboard expect this name.
  - job_name: tsswarm
    dockerswarm_sd_configs:
      # For Prometheus, the socket must be accessible: add its user to the group `tsswarm`.
      - host: unix:///run/tsswarm/docker.sock
        role: nodes
        port: 9323
    relabel_configs:
      - source_labels: [__meta_dockerswarm_node_hostname]
        target_label: instance
