FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends postgresql patroni python3-etcd etcd-server etcd-client
RUN install -d -o postgres -g postgres /var/lib/postgresql/data
