# Three OpenSearch nodes. Clients connect to http://opensearch:9200, which only this project can reach.
services:
  opensearch:
    image: opensearchproject/opensearch:3.9.0
    hostname: "opensearch-{{.Task.Slot}}"
    environment:
      discovery.seed_hosts: opensearch-1,opensearch-2,opensearch-3
      cluster.initial_cluster_manager_nodes: opensearch-1,opensearch-2,opensearch-3
      # Remove this line for faster searches if vm.max_map_count is at least 262144 on all hosts.
      node.store.allow_mmap: "false"
      DISABLE_SECURITY_PLUGIN: "true"
      OPENSEARCH_JAVA_OPTS: -Xms1g -Xmx1g
    volumes: [data:/usr/share/opensearch/data]
    stop_grace_period: 2m
    healthcheck:
      # After a start, the cluster must be green once. From then on, the loss of another node does not make this one unhealthy.
      test: |
        test ! -e /dev/shm/green || exec curl -fsS -o /dev/null 127.0.0.1:9200
        curl -fsS '127.0.0.1:9200/_cluster/health?wait_for_status=green&timeout=1s' && touch /dev/shm/green
      interval: 5s
      start_period: 1h
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
    x-mesolith:
      # The image writes its configuration and temporary files into the container. A drain need not keep them.
      scratch: true
      members:
        # A node stops only while the cluster is green, and the cluster manager stops last.
        may_stop: |
          curl -sS '127.0.0.1:9200/_cat/health?h=status' | grep -q green || { echo the cluster is not green; exit 1; }
          ! curl -sS '127.0.0.1:9200/_cat/cluster_manager?h=node' | grep -qw "$$HOSTNAME" || exit 10

volumes:
  data: {name: "data-{{.Task.Slot}}"}
