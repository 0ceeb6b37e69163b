//! Converts the orders and notices of a session.

use bytes::Bytes;
use prost::Message;
use protocol::agents::LaunchGroup;
use task_preparation::{observation, replica, volume};

use super::macros::{fields, variants};
use super::values::Convert;
use crate::proto;

variants!(task_orders::Order => Order in order {
    AssignSlots { framework, assignments },
    RemoveJob { framework, removal },
    Prepare { launch },
    Replica(order),
    Observe { framework, task, inquiry },
    AdvanceVolume { advance },
    AwaitMembers { count },
});
variants!(task_orders::Notice => Notice in notice {
    SlotsProgressed { framework, reports },
    Prepared { framework, verdict },
    DataUnclaimed { framework, data },
    Observed { framework, task, observation },
    Visited { visits },
    VolumesListed { volumes },
    HostStopping,
});

fields!(task_slots::Assignment => SlotAssignment { task, position, indexes, next, recorded });
variants!(task_slots::Next => SlotNext in slot_next { Wait, Exit, Close, Closed } else Self::Close);
fields!(task_slots::Report => SlotReport { task, progress, earlier });
fields!(task_slots::Progress => SlotProgress { position, elapsed_ms, queued, wanted, is_idle, is_closed });
fields!(task_slots::Usage => IndexUsage { cpu_us, memory_kb });
fields!(task_slots::Removal => Removal { job, at_ms });

fields!(task_preparation::Verdict => Verdict { task, version, error });
variants!(replica::Order => ReplicaOrder in replica_order {
    Retain { framework, ids },
    Adopt { framework, task, replica },
    Signal { framework, task, number },
    Inspect { framework, task },
});
fields!(replica::ReplicaLaunch => ReplicaLaunch { status, role, volume, scratch });
fields!(replica::ReplicaStatus => ReplicaStatus { id, number, container, has_data, has_volumes } local contents, is_temporary);
fields!(replica::Unclaimed => Unclaimed { volumes });

fields!(volume::Advance => VolumeAdvance { record, required });
fields!(volume::Reported => ReportedVolume { id, role, record, is_chosen });
fields!(volume::Record => VolumeRecord { id, role, owner, kind, origin, host, generation });
variants!(volume::Owner => VolumeOwner in volume_owner {
    Instance { service, index },
    Group { group },
    Replica { service, number },
});
variants!(task_preparation::VolumeKind => VolumeKind in volume_kind {
    Named, External, Directory, File, Anchor, Anonymous, HostPath,
} else Self::Named);

variants!(observation::Inquiry => Inquiry in inquiry { Route(request), Data, MayStop { command, timeout_ms } });
fields!(observation::RouteRequest => RouteRequest { route, port, host, prefix, strips_prefix, is_h2c, timeout_ms });
variants!(observation::Observation => Observation in observation {
    Response { route, status },
    NoResponse { route, cause },
    Data { is_unchanged },
    StopChecked { status, description },
});
fields!(observation::Visits => Visits { service, instance, requests, errors });

/// The scheduler has no protobuf types, and holds a launch in its encoded form.
impl Convert<Option<LaunchGroup>> for Bytes {
    fn write(self) -> Option<LaunchGroup> {
        LaunchGroup::decode(self).ok()
    }

    fn read(proto: Option<LaunchGroup>) -> Option<Self> {
        Some(proto?.encode_to_vec().into())
    }
}
