services:
  web:
    image: python:3.13
    command: python3 -u /app.py
    environment:
      DATABASE_HOST: db
      GREETING: Welcome
    volumes: ["./app.py:/app.py:ro"]
    secrets: [password]
    expose: [8000]
    depends_on: {db: {condition: service_healthy}}
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8000))"]
      start_period: 30s
      start_interval: 1s
    deploy:
      replicas: 3
      placement: {preferences: [spread: node.hostname]}
    x-mesolith: {ingress: shop.example.org}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], start_period: 30s, start_interval: 1s}
volumes: {data: }
secrets: {password: {file: password.txt}}
