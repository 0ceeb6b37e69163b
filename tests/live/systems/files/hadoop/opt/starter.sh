#!/bin/bash
# Stands in for the entrypoint of apache/hadoop. Like that, it needs sudo, and runs the command as a child, split at spaces.
set -e
for site in core hdfs yarn mapred; do
  prefix=${site^^}-SITE.XML_
  {
    echo "<configuration>"
    env | sed -n "s|^$prefix\([^=]*\)=\(.*\)|<property><name>\1</name><value>\2</value></property>|p"
    echo "</configuration>"
  } >"$HADOOP_CONF_DIR/$site-site.xml"
done
sudo chmod o+rwx /data
if [[ $ENSURE_NAMENODE_DIR && ! -d $ENSURE_NAMENODE_DIR ]]; then
  hdfs namenode -format -force
fi
$*
