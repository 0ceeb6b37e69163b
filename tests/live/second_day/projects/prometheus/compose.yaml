services:
  prometheus:
    image: prometheus
    restart: unless-stopped
    environment: [RELEASE]
    ports: ["8080:9090"]
    volumes: ["./config:/etc/prometheus", "samples:/prometheus"]
  exporter:
    image: prometheus
    restart: unless-stopped
    init: true
    command: httpd -f -p 9100 -h /tmp
volumes: {samples: }
