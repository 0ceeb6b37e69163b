//! A database that can fail over, with either kind of volume.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::Sealed;
use platform_state::backups::{Command, Policy, Storage};
use scheduler_core::model::{DiskType, Scale, Volume};
use scheduler_core::services;
use scheduler_core::template::{
    Container, Failover, GroupVolume, Mount, MountSource, Seconds, Template, VolumeKind,
};
use scheduler_core::testing::{Harness, spec};
use statemachine::resources::Scalar;

pub(super) const SERVICE: &str = "/shop/db";
pub(super) const MAX_LOSS_MS: u64 = Failover::LOSS_MIN_MS;
const DAY_MS: u64 = 86_400_000;

/// Turns on backups and deploys the database. Returns the name of its lease.
pub(super) fn deploy(harness: &mut Harness, is_stateful: bool) -> String {
    let policy = Arc::new(Policy {
        repository: "/backups".into(),
        secrets: Sealed { key: 1, bytes: vec![1].into() },
        interval_ms: DAY_MS,
        retention_ms: DAY_MS,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    });
    let command = Command::ConfigureBackups { policy, is_copy: false };
    harness.request(&services::Command::Platform(command.into())).expect("a valid policy");
    let mut database = spec(1);
    database.lifecycle.failover = Some(Failover { max_loss: Seconds { ms: MAX_LOSS_MS } });
    if is_stateful {
        Arc::make_mut(&mut database.needs).volumes = vec![Volume {
            name: "data".into(),
            size: Scalar(10_000),
            max_size: None,
            disk: DiskType::Root,
            mount: Bytes::from("data"),
            roots: Vec::new(),
        }];
    } else {
        let source = MountSource::Group(Box::new(GroupVolume {
            group: "/shop".into(),
            name: "data".into(),
            size: 10,
            exclusive: true,
            kind: Some(VolumeKind::Named),
            ..GroupVolume::default()
        }));
        let mounts =
            vec![Mount { path: "/data".into(), source, read_only: false, mode: None, owner: None }];
        let containers = vec![Container { mounts, ..Container::default() }];
        database.template = Arc::new(Template { containers, ..Template::default() });
        database.is_exclusive = true;
    }
    harness.deploy(SERVICE, database, Scale::Count(1));
    task_lease::name(SERVICE, is_stateful.then_some(0))
}
