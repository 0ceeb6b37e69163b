#!/bin/bash -e
# Accepts the official image's variables, and has the settings of its cassandra.yaml that differ from Cassandra's built-in defaults.
[ "$1" = cassandra ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R cassandra /var/lib/cassandra
  exec su -p cassandra -c "PATH=$PATH exec $0 $*"
fi
address=$(ip -4 -o address show scope global | awk '{sub("/.*", "", $4); print $4; exit}')
cat >/etc/cassandra/cassandra.yaml <<END
cluster_name: ${CASSANDRA_CLUSTER_NAME:-Test Cluster}
num_tokens: 16
allocate_tokens_for_local_replication_factor: 3
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
commitlog_sync: periodic
commitlog_sync_period: 10000ms
endpoint_snitch: ${CASSANDRA_ENDPOINT_SNITCH:-SimpleSnitch}
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{seeds: "${CASSANDRA_SEEDS:-$address}"}]
listen_address: $address
rpc_address: 0.0.0.0
broadcast_rpc_address: $address
END
exec "$@"
