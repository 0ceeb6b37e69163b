exec etcd --initial-advertise-peer-urls="http://$ETCD_NAME:2380" --advertise-client-urls="http://$ETCD_NAME:2379"
