//! Adds the local files that a new volume starts with to a definition.

use std::path::Path;

use compose::{Source, Workload};
use scheduler_api::template::{MountSource, Template};

use crate::client::{Leader, ServiceError};
use crate::verbs::definitions::files::Files;
use crate::verbs::job;

/// Adds the seeds of a workload's volumes. A volume among the `existing` ones keeps the seed that is deployed, so that
/// local changes restart nothing.
pub(super) async fn add_seeds(
    leader: &Leader,
    (workload, existing): (&mut Workload, &[(String, String)]),
    files: &mut Files,
) -> anyhow::Result<()> {
    let deployed = deployed(leader, workload).await?;
    let seeds = workload.seeds.clone();
    for mount in &mut workload.container_mut().mounts {
        let Some(seed) = seeds.iter().find(|seed| mount.path == seed.target) else { continue };
        let Source::Path(path) = &seed.source else { continue };
        let MountSource::Group(volume) = &mut mount.source else { continue };
        let exists =
            existing.iter().any(|(group, name)| volume.group == *group && volume.name == *name);
        let current =
            deployed.iter().flat_map(Template::group_volumes).find(|it| volume.name == it.name);
        if let Some(current) = current.filter(|_| exists) {
            volume.seed.clone_from(&current.seed);
            continue;
        }
        let mut own = Files::default();
        match own.add(Path::new(path), &seed.target).map(|it| it.source) {
            Ok(MountSource::Directory(seed)) => {
                volume.seed = seed;
                files.append(own);
            }
            // No task may have started on an existing volume, but it probably has its data.
            Err(error) if !exists => {
                let remedy = "or set `seed: false` in the mount's x-mesolith to start empty, and use \
                              `mesolith service import-volume`";
                return Err(seed.place.report(format!("{error:#}, {remedy}")).into());
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

async fn deployed(leader: &Leader, workload: &Workload) -> anyhow::Result<Option<Template>> {
    if !workload.kind.is_service() {
        return Ok(job::find_if_any(leader, &workload.id).await?.map(|it| it.template));
    }
    match leader.call(routes::SERVICE.at(&workload.id)).await {
        Err(error) if ServiceError::is_not_found(&error) => Ok(None),
        found => Ok(Some(found?.template)),
    }
}
