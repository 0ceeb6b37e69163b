services:
  # RabbitMQ names its data directory after the host. Docker too gives an updated container another name, so only the worker is updated.
  broker:
    image: rabbitmq
    restart: always
    environment: {ERL_FLAGS: +S 1 +sbwt none +sbwtdcpu none +sbwtdio none}
    ulimits: {nofile: 4096}
    volumes: ["queues:/var/lib/rabbitmq"]
    healthcheck: {test: rabbitmq-diagnostics -q check_running, interval: 20s, timeout: 60s, retries: 10}
  worker:
    image: celery
    restart: always
    environment: [RELEASE]
    working_dir: /app
    volumes: ["./app:/app"]
    depends_on: {broker: {condition: service_healthy}}
volumes: {queues: }
