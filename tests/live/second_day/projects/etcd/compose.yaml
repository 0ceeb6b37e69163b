x-member: &member
  image: etcd
  restart: always
  # This passes only with a quorum, so the members must reach each other while they start.
  healthcheck: {test: etcdctl endpoint health, interval: 5s, retries: 20}
x-environment: &environment
  RELEASE:
  ETCD_DATA_DIR: /data
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
services:
  a: {<<: *member, environment: {<<: *environment, ETCD_NAME: a}, volumes: ["data-a:/data"]}
  b: {<<: *member, environment: {<<: *environment, ETCD_NAME: b}, volumes: ["data-b:/data"]}
  c: {<<: *member, environment: {<<: *environment, ETCD_NAME: c}, volumes: ["data-c:/data"]}
volumes:
  data-a: {x-mesolith: {host: host1}}
  data-b: {x-mesolith: {host: host2}}
  data-c: {x-mesolith: {host: host3}}
