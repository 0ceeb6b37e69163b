exec patroni /patroni.yaml
