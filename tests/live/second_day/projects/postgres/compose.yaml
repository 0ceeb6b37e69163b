x-client: &client
  image: postgres
  environment: {PGHOST: db, PGUSER: postgres, PGDATABASE: shop}
services:
  db:
    image: postgres
    restart: always
    environment: [RELEASE]
    volumes: ["./database:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -U postgres, interval: 10s, retries: 10}
  migrate:
    <<: *client
    command: sh -c 'cat /migrations/* | psql -v ON_ERROR_STOP=1'
    volumes: ["./migrations:/migrations:ro"]
    depends_on: {db: {condition: service_healthy}}
  # It needs the database while it stops.
  app:
    <<: *client
    restart: always
    command: [sh, -c, "trap 'sleep 1; psql -c \"INSERT INTO stops DEFAULT VALUES\"; exit' INT; sleep 100000 & wait"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  dump:
    <<: *client
    profiles: [tools]
    command: pg_dump
    logging: {options: {max-size: 1m, max-file: "2"}}
