#!/bin/bash
# Stands in for `zkServer.sh start-foreground`.
exec java $FRUGAL -Xmx128m -cp '/opt/zookeeper/*' org.apache.zookeeper.server.quorum.QuorumPeerMain /conf/zoo.cfg
