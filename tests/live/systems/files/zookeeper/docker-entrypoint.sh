#!/bin/bash
# Stands in for the entrypoint of the image zookeeper.
set -e
if ((UID == 0)); then
  chown -R zookeeper /data /datalog /logs
  exec /usr/sbin/gosu zookeeper "$0" "$@"
fi
printf '%s\n' dataDir=/data "dataLogDir=${ZOO_DATA_LOG_DIR:-/datalog}" tickTime=2000 initLimit=5 syncLimit=2 \
  "autopurge.purgeInterval=${ZOO_AUTOPURGE_PURGEINTERVAL:-0}" admin.enableServer=false $ZOO_SERVERS >/conf/zoo.cfg
[[ -e /data/myid ]] || echo "$ZOO_MY_ID" >/data/myid
exec "$@"
