# HDFS with three DataNodes, and YARN with two NodeManagers. Clients connect to hdfs://namenode and resourcemanager.
# Run a command with: mesolith compose run client hdfs dfs -ls /
x-hadoop: &hadoop
  image: apache/hadoop:3.5.0
  environment: &environment
    CORE-SITE.XML_fs.defaultFS: hdfs://namenode
    CORE-SITE.XML_hadoop.tmp.dir: /data
    HDFS-SITE.XML_dfs.datanode.synconclose: "true"
    # Clients and jobs wait for a NameNode that restarts or moves, for ten minutes.
    HDFS-SITE.XML_dfs.client.retry.policy.enabled: "true"
    HDFS-SITE.XML_dfs.client.retry.policy.spec: 2000,300
    # Writes continue on two DataNodes, and avoid a lost one after a minute.
    HDFS-SITE.XML_dfs.client.block.write.replace-datanode-on-failure.min-replication: 2
    HDFS-SITE.XML_dfs.namenode.heartbeat.recheck-interval: 15000
    # Jobs survive a restart of the ResourceManager, and the loss of their NodeManager, which is noticed after a minute.
    YARN-SITE.XML_yarn.resourcemanager.hostname: resourcemanager
    YARN-SITE.XML_yarn.resourcemanager.recovery.enabled: "true"
    YARN-SITE.XML_yarn.resourcemanager.fs.state-store.uri: file:///data/applications
    YARN-SITE.XML_yarn.nm.liveness-monitor.expiry-interval-ms: 60000
    YARN-SITE.XML_yarn.am.liveness-monitor.expiry-interval-ms: 60000
    YARN-SITE.XML_yarn.resourcemanager.am.max-attempts: 5
    MAPRED-SITE.XML_mapreduce.am.max-attempts: 5
    YARN-SITE.XML_yarn.nodemanager.aux-services: mapreduce_shuffle
    MAPRED-SITE.XML_mapreduce.framework.name: yarn
    MAPRED-SITE.XML_mapreduce.application.classpath: /opt/hadoop/share/hadoop/mapreduce/*

services:
  namenode:
    <<: *hadoop
    command: [hdfs, namenode]
    environment: {<<: *environment, ENSURE_NAMENODE_DIR: /data/dfs/name}
    volumes: [namenode:/data]
    healthcheck: {test: "curl -fs namenode:9870/jmx?qry=Hadoop:name=NameNodeStatus,* | grep -q active", interval: 10s, start_period: 10m}
    x-mesolith: {members: false, scratch: true}

  datanode:
    <<: *hadoop
    command: [hdfs, datanode]
    volumes: [datanode:/data]
    healthcheck: {test: "curl -fs localhost:9864/jmx?qry=Hadoop:name=DataNodeInfo,* | grep -q RUNNING", interval: 10s, start_period: 10m}
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
    x-mesolith:
      scratch: true
      members:
        # The NameNode has left safe mode, and no block is down to its last replica.
        may_stop: >-
          curl -fs namenode:9870/jmx?qry=Hadoop:name=FSNamesystem*,* |
          grep -cE '"(FSState" : "Operational"|HighestPriorityLowRedundancyReplicatedBlocks" : 0,)' | grep -qx 2

  resourcemanager:
    <<: *hadoop
    command: [yarn, resourcemanager]
    volumes: [resourcemanager:/data]
    expose: [8032]
    x-mesolith: {members: false, scratch: true}

  nodemanager:
    <<: *hadoop
    command: [yarn, nodemanager]
    expose: [8042]
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
    x-mesolith: {members: true, scratch: true}

  client:
    <<: *hadoop
    profiles: [client]

volumes:
  namenode:
  resourcemanager:
  datanode: {name: "datanode-{{.Task.Slot}}"}
