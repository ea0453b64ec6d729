global: { scrape_interval: 2s }
scrape_configs:
  - job_name: tasks
    dockerswarm_sd_configs: [{ host: "unix:///docker.sock", role: tasks }]
    relabel_configs:
      [{ source_labels: [__meta_dockerswarm_service_label_scrape], regex: "yes", action: keep }]
