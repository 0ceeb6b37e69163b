services:
  db:
    image: mariadb
    restart: always
    environment: [RELEASE]
    secrets: [password]
    volumes: ["db:/var/lib/mysql"]
    healthcheck: {test: mariadb-admin ping, interval: 5s, retries: 30}
  # The uploads are in the image's VOLUME, which the file does not mention.
  wordpress:
    image: wordpress
    restart: always
    environment: [RELEASE]
    secrets: [password]
    ports: ["8080:80"]
    depends_on: {db: {condition: service_healthy}}
volumes: {db: }
secrets: {password: {file: password.txt}}
