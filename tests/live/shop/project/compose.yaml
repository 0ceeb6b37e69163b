name: shop

x-app: &app
  build: ./app
  image: shop-app
  secrets: [password]
  networks: [back]
x-check: &check
  interval: 1s
  retries: 30

services:
  proxy:
    image: nginx
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    networks: [front]
    depends_on: {web: {condition: service_healthy}}
    healthcheck: {<<: *check, test: "wget -qO- 127.0.0.1/health"}
    restart: unless-stopped
    x-mesolith: {ingress: shop.test}
  web:
    <<: *app
    command: [web]
    networks: [front, back]
    depends_on: &prepared
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}
    healthcheck: {<<: *check, test: "wget -qO- 127.0.0.1:8000/health"}
    restart: on-failure:1
    deploy: {replicas: 2, update_config: {failure_action: rollback}}
  worker:
    <<: *app
    command: [worker]
    depends_on: *prepared
    restart: always
  migrate:
    <<: *app
    command: [migrate]
    secrets: [password, admin_password]
    depends_on: {db: {condition: service_healthy}}
  redis:
    image: redis
    networks: [back]
    restart: always
  db:
    image: postgres
    secrets: [admin_password]
    volumes: ["data:/var/lib/postgresql/data"]
    networks: [back]
    healthcheck: {<<: *check, test: [CMD, pg_isready, -h, 127.0.0.1]}
    restart: always

networks: {front: , back: }
volumes: {data: }
secrets:
  password: {file: password.txt}
  admin_password: {file: admin_password.txt}
