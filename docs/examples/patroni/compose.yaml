x-etcd: &etcd
  image: patroni
  build: .
  restart: always
  command:
    - sh
    - -c
    - exec etcd --data-dir=/etcd --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://$$ETCD_NAME:2380
      --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://$$ETCD_NAME:2379
  healthcheck: {test: etcdctl endpoint health, interval: 10s, start_period: 5m}
x-db: &db
  image: patroni
  build: .
  restart: always
  user: postgres
  command:
    - sh
    - -c
    - password=$$(cat /run/secrets/password);
      export PATRONI_SUPERUSER_PASSWORD="$$password" PATRONI_REPLICATION_PASSWORD="$$password";
      export PATRONI_RESTAPI_USERNAME=patroni PATRONI_RESTAPI_PASSWORD="$$password";
      export PATRONI_RESTAPI_CONNECT_ADDRESS=$$PATRONI_NAME:8008 PATRONI_POSTGRESQL_CONNECT_ADDRESS=$$PATRONI_NAME:5432;
      exec patroni /patroni.yaml
  configs: [patroni.yaml]
  secrets: [password]
  stop_grace_period: 1m
  healthcheck: {test: /usr/lib/postgresql/15/bin/pg_isready -h 127.0.0.1, interval: 10s, start_period: 1h}
services:
  etcd1: {<<: *etcd, environment: {ETCD_NAME: etcd1}, volumes: ["etcd1:/etcd"]}
  etcd2: {<<: *etcd, environment: {ETCD_NAME: etcd2}, volumes: ["etcd2:/etcd"]}
  etcd3: {<<: *etcd, environment: {ETCD_NAME: etcd3}, volumes: ["etcd3:/etcd"]}
  db1: {<<: *db, environment: {PATRONI_NAME: db1}, volumes: ["db1:/var/lib/postgresql/data"]}
  db2: {<<: *db, environment: {PATRONI_NAME: db2}, volumes: ["db2:/var/lib/postgresql/data"]}
  db3: {<<: *db, environment: {PATRONI_NAME: db3}, volumes: ["db3:/var/lib/postgresql/data"]}
volumes: {etcd1: {}, etcd2: {}, etcd3: {}, db1: {}, db2: {}, db3: {}}
configs: {patroni.yaml: {file: patroni.yaml}}
secrets: {password: {file: password.txt}}
