//! Names what a deployment has left out: edits that would overwrite data, and data that no instance has.

use compose::Workload;
use routes::types::{KeptContainer, Volume, VolumeState, Volumes};
use scheduler_core::template::VolumeKind;
use task_launch::stored;

use crate::client::{Leader, ServiceError};
use crate::plain::plain;
use crate::resolve::workload::list_services;
use crate::say::say;

/// Warns of the local edits that the volumes of these services have not received. Returns whether a container lacks
/// the local version of a file.
pub(super) async fn warn_of_skipped_edits(
    leader: &Leader,
    group: &str,
    services: &[&Workload],
) -> anyhow::Result<bool> {
    let with_files: Vec<_> =
        services.iter().filter(|it| !it.seeds.is_empty() || !it.uploads.is_empty()).collect();
    // This fills the cache with all of them.
    if with_files.len() > 1 {
        list_services(leader, &format!("{group}/")).await?;
    }
    let mut is_stale = false;
    for it in with_files {
        let service = match leader.call(routes::SERVICE.at(&it.id)).await {
            Err(error) if ServiceError::is_not_found(&error) => continue,
            found => found?,
        };
        for summary in &service.skipped_edits {
            is_stale |= service.has_stale_files.unwrap_or_else(|| stored::has_stale_files(summary));
            let (name, summary) = (&it.name, plain(summary));
            let can_prune = !it.seeds.is_empty();
            let other =
                if can_prune { "; `up --delete-missing FILE` applies a deletion" } else { "" };
            say(&format!(
                "warning: {name}: {summary}; to deploy one, delete its file in the container and restart{other}"
            ));
        }
    }
    Ok(is_stale)
}

/// Warns of the data that these services of a group do not use: kept containers, former anonymous volumes, and namesakes.
pub(super) async fn warn_of_unused_data(
    leader: &Leader,
    group: &str,
    ids: &[&str],
) -> anyhow::Result<()> {
    let Volumes { volumes, kept_containers, .. } = leader.call(routes::VOLUMES).await?;
    for KeptContainer { service, replica, host } in kept_containers {
        if ids.contains(&&*service) {
            say(&format!(
                "warning: {service} has a stopped container on {} with files that its others lack; \
                 `mesolith service scale {service} {replica}` starts it, and the next update deletes it",
                plain(&host)
            ));
        }
    }
    for volume in volumes.iter().filter(|it| it.state == VolumeState::Retained) {
        if let Some(id) = owner(volume).filter(|id| ids.contains(id)) {
            let (group, name) = (&volume.service, &volume.name);
            say(&format!(
                "warning: an earlier container of {id} has left data; `mesolith service export-volume {group} FILE \
                 --volume {name}` saves it, and `mesolith service wipe {group} {name}` destroys it"
            ));
        }
    }
    for volume in volumes.iter().filter(|it| it.service == group && it.retained) {
        if let Some(used) = namesake(&volumes, volume).filter(|it| !it.retained) {
            say(&format!(
                "warning: the services mount the volume '{}' on {}, but {} has another of that name; to switch, run \
                 `mesolith compose down`, export what you need of the mounted one, and destroy it with \
                 `mesolith service wipe {group} {}`",
                volume.name,
                plain(&used.host),
                plain(&volume.host),
                used.instance
            ));
        }
    }
    Ok(())
}

/// Returns another existing group volume with the same name, which an agent can bring back after a restore.
fn namesake<'a>(all: &'a [Volume], volume: &Volume) -> Option<&'a Volume> {
    let exists =
        |it: &Volume| it.shared && !matches!(it.state, VolumeState::Lost | VolumeState::Destroying);
    all.iter().filter(|it| exists(it) && exists(volume)).find(|it| {
        (&it.service, &it.name) == (&volume.service, &volume.name) && it.instance != volume.instance
    })
}

/// Returns the id of the service whose replica has, or had, its anonymous volumes in this one.
fn owner(volume: &Volume) -> Option<&str> {
    volume.origin.as_deref().filter(|_| volume.kind == Some(VolumeKind::Anonymous))
}
