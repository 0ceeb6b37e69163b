services:
  web:
    image: busybox
    command: httpd -f -vv -h /site
    init: true
    ports: ["${PORT:-8080}:80"]
    volumes: ["./site:/site:ro"]
    networks: [default, back]
    deploy: {replicas: 2}
  db:
    image: redis:7
    command: redis-server --appendonly yes
    restart: always
    volumes: ["data:/data"]
    networks: [back]
networks: {back: }
volumes: {data: }
