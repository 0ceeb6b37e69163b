# Three Cassandra nodes. Clients connect to cassandra:9042, and use three replicas and the consistency level QUORUM.
services:
  cassandra:
    image: cassandra:5.0.9
    hostname: "cassandra-{{.Task.Slot}}"
    environment:
      # A seed that has moved to another host finds the cluster through the other seed.
      CASSANDRA_SEEDS: cassandra-1,cassandra-2
      MAX_HEAP_SIZE: 2G
    volumes: [data:/var/lib/cassandra]
    # A node opens this port once it has joined the ring, received its data and replayed its commit log.
    healthcheck: {test: [CMD, bash, -c, "</dev/tcp/127.0.0.1/9042"], interval: 5s, start_period: 1h}
    # A node that is removed for good hands over its data first.
    pre_stop:
      - command: [sh, -c, 'test "$$MESOLITH_STOP_PERMANENT" != 1 || nodetool decommission']
    stop_grace_period: 1h
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
    x-mesolith:
      # The image writes its configuration and temporary files into the container. A drain need not keep them.
      scratch: true
      members:
        # Only one node can join at a time.
        ordered: true
        # A node stops only once it has delivered the writes that other nodes have missed.
        may_stop: "! ls /var/lib/cassandra/hints | grep -F .hints"

volumes:
  data: {name: "data-{{.Task.Slot}}"}
