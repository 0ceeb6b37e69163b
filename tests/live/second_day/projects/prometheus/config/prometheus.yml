global: {scrape_interval: 2s}
scrape_configs:
  - job_name: first
    static_configs: [{targets: ["exporter:9100"]}]
