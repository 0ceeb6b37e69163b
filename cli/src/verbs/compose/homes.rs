//! Remembers the hosts on which a removed service has written to host paths, unless a volume does.
//!
//! A record is a job that never runs, as for [pulled images](super::pulled). The service's next `up` deletes it.

use std::collections::BTreeMap;

use compose::{ANCHOR_PREFIX, Home, Names};
use scheduler_api::template::{Template, Variable};
use scheduler_api::types::{Service, VolumeState, Volumes};
use serde_json::json;

use super::stack::delete_job;
use crate::client::{Leader, ServiceError};
use crate::verbs::job;

/// The part of the jobs' names after the project.
pub(super) const RECORDS: &str = "host_paths";

/// Returns the name of the record of the service with this id.
fn record_name(names: &Names, id: &str) -> String {
    let project = names.group().trim_start_matches('/').replace('/', ".");
    format!("{project}.{RECORDS}.{}", id.rsplit('/').next().unwrap_or_default())
}

/// Describes a deployed service.
pub(super) fn of_service(service: &Service) -> Option<Home> {
    let hosts = service.instances.iter().map(|it| it.host.as_str());
    Home::of(&service.summary.id, (&service.template, &service.spec.lifecycle), hosts)
}

/// Returns whether only its placement rules or its `homes` keep a service on its hosts.
fn needs_record(service: &Service) -> bool {
    let has_anchor = service.template.group_volumes().any(|it| it.name.starts_with(ANCHOR_PREFIX))
        || service.template.volumes.iter().any(|it| it.name == ANCHOR_PREFIX);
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
        let container = json!({
            "image": {"name": RECORDS, "runtime": "docker"},
            "command": {"entrypoint": []},
            "environment": {"PATHS": paths.join(":"), "HOSTS": hosts.join(":")},
            "resources": {"cpus": 0.01, "mem": 32},
        });
        let job = json!({"name": record_name(names, id), "template": {"containers": [container]}});
        let body = json!({"jobs": [job]}).to_string();
        leader.call(routes::DEFINE_JOBS.with_bytes(body.into())).await?;
    }
    Ok(())
}

async fn list(leader: &Leader, names: &Names) -> anyhow::Result<Vec<String>> {
    let (prefix, jobs) = (record_name(names, ""), leader.call(routes::JOBS).await?.jobs);
    Ok(jobs.into_iter().map(|it| it.name).filter(|it| it.starts_with(&prefix)).collect())
}

fn items(template: &Template, name: &str) -> Vec<String> {
    match template.containers.first().and_then(|it| it.environment.get(name)) {
        Some(Variable::Text(text)) => text.split(':').map(str::to_owned).collect(),
        _ => Vec::new(),
    }
}

/// Reads the hosts of removed services, from the records and from the anchors of their instances.
pub(super) async fn read(
    leader: &Leader,
    names: &Names,
    volumes: &Volumes,
) -> anyhow::Result<Vec<Home>> {
    let mut homes = Vec::new();
    for name in list(leader, names).await? {
        let Some(job) = job::find_if_any(leader, &name).await? else { continue };
        let service = format!("{}/{}", names.group(), name.rsplit('.').next().unwrap_or_default());
        let [paths, hosts] = ["PATHS", "HOSTS"].map(|it| items(&job.template, it));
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
    for name in list(leader, names).await? {
        if ids.iter().any(|id| record_name(names, id) == name) {
            delete_job(leader, &name).await?;
        }
    }
    Ok(())
}
