//! Two replicated databases, with each kind of volume, in a role whose disk quota they exhaust.

use std::sync::Arc;

use bytes::Bytes;
use scheduler_core::model::{DiskType, Scale, Spec, Volume};
use scheduler_core::template::{Container, GroupVolume, Mount, MountSource, Template};
use scheduler_core::testing::{Harness, spec};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};

pub(super) const GROUP: &str = "/shop";
/// The services that mount a group volume of their own name.
const MEMBERS: [&str; 2] = ["etcd1", "etcd2"];
/// The service without volumes, which only the runs with operations have.
pub(super) const STATELESS: &str = "web";
/// The ends of the persistence ids, in pairs that belong on different hosts.
pub(super) const VOLUMES: [[&str; 2]; 3] =
    [["data#0", "data#1"], ["log#0", "log#1"], ["etcd1#group", "etcd2#group"]];
const SIZE: Scalar = Scalar(10_000);

/// Lowers the disk quota to the size of the existing volumes.
pub(super) fn exhaust_quota(harness: &mut Harness) {
    let quota = Quota { limits: [(Name::Disk, Scalar(6 * SIZE.0))].into(), ..Quota::default() };
    harness.call(SetQuotas {
        quotas: vec![(spec(1).needs.role.clone(), quota)],
        force: true,
        before: Before::Any,
    });
}

pub(super) fn deploy(harness: &mut Harness) {
    let mut database = spec(1);
    let volumes = [("data", DiskType::Root), ("log", DiskType::Path)].map(|(name, disk)| Volume {
        name: name.into(),
        size: SIZE,
        max_size: None,
        disk,
        mount: Bytes::from(name),
        roots: Vec::new(),
    });
    Arc::make_mut(&mut database.needs).volumes = volumes.into();
    harness.deploy(&format!("{GROUP}/db"), database, Scale::Count(2));
    for name in MEMBERS {
        let volume = GroupVolume {
            group: GROUP.into(),
            name: name.into(),
            size: 10,
            exclusive: true,
            kind: Some(scheduler_core::template::VolumeKind::Named),
            ..GroupVolume::default()
        };
        let source = MountSource::Group(Box::new(volume));
        let mounts =
            vec![Mount { path: "/data".into(), source, read_only: false, mode: None, owner: None }];
        let containers = vec![Container { mounts, ..Container::default() }];
        let template = Arc::new(Template { containers, ..Template::default() });
        harness.deploy(
            &format!("{GROUP}/{name}"),
            Spec { template, is_exclusive: true, ..spec(1) },
            Scale::Count(1),
        );
    }
}
