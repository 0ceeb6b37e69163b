#!/bin/bash
exec java $FRUGAL ${KAFKA_HEAP_OPTS:--Xmx256m} -Dlog4j2.configurationFile=/etc/kafka/docker/${LOGGING:-tools-log4j2.yaml} \
  -cp '/opt/kafka/libs/*' "$@"
