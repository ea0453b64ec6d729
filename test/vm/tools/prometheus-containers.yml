global: { scrape_interval: 2s }
scrape_configs:
  - job_name: containers
    docker_sd_configs: [{ host: "DOCKER_HOST" }]
    relabel_configs:
      [{ source_labels: [__meta_docker_container_label_scrape], regex: "yes", action: keep }]
