//! Converts the leader's updates of a feed.

use backup::{orders, restic};
use network::feed::{Change, Json};

use super::macros::{entries, fields, variants};
use super::values::Convert;
use crate::message::Update;
use crate::proto;

fields!(Update => Update { change, volume_orders, lease_orders });
fields!(Change => Change { index, snapshot_for, set, removed, started_probes, ended_probes });
fields!(network::model::Probe => Probe { from, to, port });

entries!(orders::Orders => VolumeOrders);
variants!(orders::Order => VolumeOrder in volume_order {
    Backup { volumes, dumps, repository },
    Probe { snapshot, repository },
    Serve { volumes, ticket },
    Fetch { arrival, volumes, source, is_final },
    Restore { arrival, volumes, snapshot, repository },
    Reinstate { arrival, volumes },
    Discard { copy },
    Install { arrival, volumes },
    Retire { volumes, may_be_newer },
});
fields!(orders::Volume => Volume { role, id, host_path });
fields!(orders::Source => Source { address, hostname, uses_tls, ticket });
fields!(restic::Repository => Repository { url, password, environment, is_read_only, tags } local cache);
fields!(restic::Snapshot => Snapshot { id, bytes, delay_ms, allocated_bytes, is_on_own_disk, original });

impl Convert<String> for Json {
    fn write(self) -> String {
        self.text().to_owned()
    }

    fn read(proto: String) -> Option<Self> {
        serde_json::from_str(&proto).ok()
    }
}

impl Convert<proto::Dump> for (String, String) {
    fn write(self) -> proto::Dump {
        proto::Dump { task_prefix: self.0, command: self.1 }
    }

    fn read(proto: proto::Dump) -> Option<Self> {
        Some((proto.task_prefix, proto.command))
    }
}

impl Convert<proto::RestoredVolume> for (orders::Volume, String) {
    fn write(self) -> proto::RestoredVolume {
        proto::RestoredVolume { volume: self.0.write(), id_in_backup: self.1 }
    }

    fn read(proto: proto::RestoredVolume) -> Option<Self> {
        Some((Convert::read(proto.volume)?, proto.id_in_backup))
    }
}
