//! Reads the hosts on which the services of a project have written to host paths.
//!
//! The leader [records](super::records) those of a removed service, unless a volume does. Its next `up` deletes the record.

use std::collections::BTreeMap;

use compose::{ANCHOR_PREFIX, Home, Names};
use routes::types::{HostPaths, Service, VolumeState, Volumes};

use super::records::Records;
use crate::client::Leader;

fn last_segment(id: &str) -> &str {
    id.rsplit('/').next().unwrap_or_default()
}

/// Describes a deployed service.
pub(super) fn of_service(service: &Service) -> Option<Home> {
    let hosts = service.instances.iter().map(|it| it.host.as_str());
    Home::of(&service.summary.id, (&service.template, &service.spec.lifecycle), hosts)
}

/// Reads the hosts of removed services, from the records and from the anchors of their instances.
pub(super) async fn read(
    leader: &Leader,
    names: &Names,
    volumes: &Volumes,
) -> anyhow::Result<Vec<Home>> {
    let mut homes = Vec::new();
    for (name, HostPaths { paths, hosts }) in Records::read(leader, names).await?.current.homes {
        let service = format!("{}/{name}", names.group());
        homes.push(Home { service, paths, hosts, declared: None });
    }
    let mut anchored = BTreeMap::<&str, Vec<String>>::new();
    for it in &volumes.volumes {
        let is_kept = it.retained && it.state != VolumeState::Destroying && !it.host.is_empty();
        if is_kept && it.name == ANCHOR_PREFIX && names.of_service(&it.service).is_some() {
            anchored.entry(&it.service).or_default().push(it.host.clone());
        }
    }
    let home = |(id, hosts): (&str, _)| Home { service: id.into(), hosts, ..Home::default() };
    homes.extend(anchored.into_iter().map(home));
    Ok(homes)
}

/// Deletes the records of services that are deployed again.
pub(super) async fn forget(leader: &Leader, names: &Names, ids: &[&str]) -> anyhow::Result<()> {
    let mut records = Records::read(leader, names).await?;
    for service in ids.iter().map(|id| last_segment(id)) {
        if records.current.homes.contains_key(service) {
            records.delete_home(service).await?;
        }
    }
    Ok(())
}
