# Storm with two Nimbus daemons, two supervisors and three members of ZooKeeper. Submit a topology with:
# mesolith compose run -v ./topology.jar:/topology.jar:ro client storm jar /topology.jar CLASS
x-storm: &storm
  image: storm:2.8.3
  # As root, the entrypoint would try to change the owner of the read-only configuration.
  user: storm
  configs: [{source: storm, target: /conf/storm.yaml}]

services:
  zookeeper:
    image: zookeeper:3.9.6
    environment:
      ZOO_MY_ID: "{{.Task.Slot}}"
      ZOO_SERVERS: server.1=zookeeper-1:2888:3888;2181 server.2=zookeeper-2:2888:3888;2181 server.3=zookeeper-3:2888:3888;2181
      ZOO_DATA_LOG_DIR: /data
      ZOO_AUTOPURGE_PURGEINTERVAL: 1
    volumes: [zookeeper:/data]
    healthcheck: {test: "echo srvr | nc localhost 2181 | grep -q Mode", interval: 5s, start_period: 5m}
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
    x-mesolith:
      scratch: true
      members: {may_stop: "if echo srvr | nc localhost 2181 | grep -q leader; then exit 10; fi"}

  nimbus:
    <<: *storm
    command: [storm, nimbus]
    volumes: [nimbus:/data]
    expose: [6627]
    depends_on: {zookeeper: {condition: service_healthy}}
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
    x-mesolith: {scratch: true}

  supervisor:
    <<: *storm
    command: [storm, supervisor]
    # A supervisor gets a new id at each start, so that the other workers look up its new address.
    tmpfs: [/data]
    expose: [6628]
    depends_on: [nimbus]
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
    x-mesolith: {members: true, scratch: true}

  client:
    <<: *storm
    profiles: [client]

configs:
  storm:
    content: |
      storm.zookeeper.servers: [zookeeper-1, zookeeper-2, zookeeper-3]
      # The name of the service leads to a running Nimbus, and a request to a lost one times out soon.
      nimbus.seeds: [nimbus]
      storm.thrift.socket.timeout.ms: 10000
      topology.min.replication.count: 2
      # A new leader otherwise waits ten minutes for supervisors that were replaced.
      supervisor.worker.heartbeats.max.timeout.secs: 30
      storm.local.dir: /data
      storm.log.dir: /logs

volumes:
  zookeeper: {name: "zookeeper-{{.Task.Slot}}"}
  nimbus: {name: "nimbus-{{.Task.Slot}}"}
