#!/bin/bash
# Stands in for the entrypoint of apache/spark, which does more only for the commands of Kubernetes.
exec "$@"
