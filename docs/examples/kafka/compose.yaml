# Three Kafka brokers, which are also the controllers. Clients connect to kafka:9092.
services:
  kafka:
    image: apache/kafka:4.4.0
    hostname: "kafka-{{.Task.Slot}}"
    environment:
      KAFKA_NODE_ID: "{{.Task.Slot}}"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-{{.Task.Slot}}:9092"
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_DEFAULT_REPLICATION_FACTOR: 3
      KAFKA_MIN_INSYNC_REPLICAS: 2
    volumes: [data:/var/lib/kafka/data]
    stop_grace_period: 2m
    healthcheck:
      # After a start, the broker must be in sync in all its partitions. From then on, the check starts no JVM.
      test: |
        set -e; bash -c '</dev/tcp/127.0.0.1/9092'; test ! -e /dev/shm/in-sync || exit 0
        behind=$$(/opt/kafka/bin/kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --describe --under-replicated-partitions)
        echo "$$behind" | grep "Replicas: [0-9,]*$$KAFKA_NODE_ID" | grep -v "Isr: [0-9,]*$$KAFKA_NODE_ID" && exit 1
        touch /dev/shm/in-sync
      interval: 5s
      start_period: 10m
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
    x-mesolith:
      # The image writes its configuration and temporary files into the container. A drain need not keep them.
      scratch: true
      members:
        # A broker stops only while all replicas are in sync, and the active controller stops last.
        may_stop: |
          behind=$$(/opt/kafka/bin/kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --describe --under-replicated-partitions) || exit 1
          echo "$$behind" | grep Partition && exit 1
          ! grep -q "\"leaderId\":$$KAFKA_NODE_ID," /var/lib/kafka/data/__cluster_metadata-0/quorum-state || exit 10

volumes:
  data: {name: "data-{{.Task.Slot}}"}
