# The application that a member of the namespace `team` deploys with a release.
x-common: &common
  image: app:1
  init: true
  user: app
  group_add: [audio]
  working_dir: /home/app
  read_only: true
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  cap_add: [CHOWN, NET_BIND_SERVICE]
  security_opt: [no-new-privileges]
  ulimits: {nofile: {soft: 512, hard: 768}}
  sysctls: {net.core.somaxconn: 321}
  extra_hosts: ["legacy:10.77.0.200"]
  stop_signal: SIGUSR1
  stop_grace_period: 1s
  mem_limit: 128m
  secrets: [password]
  configs: [{source: page, target: /site/index.html}]
  networks: [back]
services:
  store:
    <<: *common
    command: start store /home/app
    volumes: ["rows:/home/app"]
    healthcheck: {test: "wget -qO- 127.0.0.1:8000/rows", start_period: 1m, start_interval: 200ms}
  migrate:
    <<: *common
    command: sh -c 'wget -qO- store:8000/rows && cat /run/secrets/password'
    depends_on: {store: {condition: service_healthy}}
  # Has the image's health check.
  web:
    <<: *common
    command: start web /site
    ports: ["8080:8000"]
    networks: [default, back]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {replicas: 2}
    x-mesolith: {ingress: shop.test}
  # The only writer of a volume, so an update stops it first.
  worker:
    <<: *common
    command: sh -c 'echo $$RELEASE >>rows && exec start worker /site'
    environment: [RELEASE]
    volumes: ["work:/home/app", "rows:/shared:ro"]
    healthcheck: {test: [CMD, wget, -qO-, "127.0.0.1:8000"], start_period: 1m, start_interval: 200ms}
    depends_on: [store]
  # Has no Docker settings, so its capabilities show the confinement.
  plain:
    image: app:1
    command: start plain /site
    stop_grace_period: 0s
    secrets: [password]
    volumes: ["./site:/site:ro", "rows:/shared:ro"]
    depends_on: [store]
volumes: {rows: , work: }
networks: {back: }
secrets: {password: {file: password.txt}}
configs: {page: {file: site/index.html}}
