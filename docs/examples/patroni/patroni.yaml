scope: db
etcd3: {hosts: ["etcd1:2379", "etcd2:2379", "etcd3:2379"]}
restapi: {listen: "0.0.0.0:8008"}
bootstrap:
  initdb: [data-checksums, encoding: UTF8]
  dcs:
    # A commit is acknowledged once a standby has it, and only that standby can be promoted.
    synchronous_mode: true
    # Without a standby, commits wait.
    synchronous_mode_strict: true
    postgresql: {use_pg_rewind: true}
postgresql:
  listen: "0.0.0.0:5432"
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/data/15
  pgpass: /tmp/pgpass
  parameters: {unix_socket_directories: /tmp}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: [host all all all scram-sha-256, host replication replicator all scram-sha-256]
