//! Remembers the hosts on which a removed service has written to host paths, unless a volume does.
//!
//! The service's next `up` deletes the [record](super::records).

use std::collections::BTreeMap;

use compose::{ANCHOR_PREFIX, Home, Names};
use routes::types::{HostPaths, Service, VolumeState, Volumes};
use scheduler_core::template::VolumeKind;

use super::records::Records;
use crate::client::{Leader, ServiceError};

fn last_segment(id: &str) -> &str {
    id.rsplit('/').next().unwrap_or_default()
}

/// Describes a deployed service.
pub(super) fn of_service(service: &Service) -> Option<Home> {
    let hosts = service.instances.iter().map(|it| it.host.as_str());
    Home::of(&service.summary.id, (&service.template, &service.spec.lifecycle), hosts)
}

/// Returns whether only its placement rules or its `homes` keep a service on its hosts.
fn needs_record(service: &Service) -> bool {
    let has_anchor = service.template.group_volumes().any(|volume| {
        volume.kind.unwrap_or_else(|| VolumeKind::of_unrecorded(&volume.name, None))
            == VolumeKind::Anchor
    }) || service.template.volumes.iter().any(|it| it.name == ANCHOR_PREFIX);
    let is_placed =
        !service.spec.placement.constraints.is_empty() || service.spec.lifecycle.homes.is_some();
    is_placed && !has_anchor && !service.summary.per_agent
}

/// Records the hosts of services that are about to be removed.
pub(super) async fn record(leader: &Leader, names: &Names, ids: &[String]) -> anyhow::Result<()> {
    for id in ids {
        let service = match leader.call(routes::SERVICE.at(id)).await {
            Err(error) if ServiceError::is_not_found(&error) => continue,
            found => found?,
        };
        let home = of_service(&service).filter(|it| needs_record(&service) && !it.hosts.is_empty());
        let Some(Home { paths, hosts, .. }) = home else { continue };
        let mut records = Records::read(leader, names).await?;
        records.set_home(last_segment(id), Some(HostPaths { paths, hosts })).await?;
    }
    Ok(())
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
            records.set_home(service, None).await?;
        }
    }
    Ok(())
}
