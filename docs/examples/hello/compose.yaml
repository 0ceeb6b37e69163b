services:
  web:
    image: busybox
    command: httpd -f -h /site
    init: true
    ports: ["8080:80"]
    volumes: ["./site:/site:ro"]
    deploy: {replicas: 2}
