//! Previews what an agent would import from a Mesos work directory.

use std::path::Path;

use agent::MesosAgent;
use anyhow::{Context, ensure};
use cli_client::table;
use cli_client::verbs::holdings;

use super::plan::{Action, Step};

/// Prints the agent id, reservations and volumes. Fails if an agent could not import them now.
pub(super) fn preview(work_dir: &Path, json: bool) -> anyhow::Result<()> {
    let mesos = MesosAgent::read(work_dir)?.context("it has no readable Mesos agent checkpoint")?;
    let (action, value) = match &mesos.info {
        Some(info) => {
            (Action::Import, format!("{} with {}", info.hostname, holdings::shown(&info.resources)))
        }
        None => (Action::Skip, "Mesos has discarded the id; the agent gets a new one".into()),
    };
    let mut steps =
        vec![Step { action, kind: "agent", name: mesos.id().unwrap_or("-").into(), value }];
    for resource in &mesos.resources {
        let role = holdings::reservation(resource).map_or("*", |it| it.role());
        let amount = holdings::shown([resource]);
        let persistence = resource.disk.as_ref().and_then(|disk| disk.persistence.as_ref());
        let (kind, name, value) = match persistence.zip(mesos.directory(resource)) {
            Some((volume, path)) => {
                ("volume", volume.id.clone(), format!("{amount} for {role} at {}", path.display()))
            }
            None => ("reservation", role.to_owned(), amount),
        };
        steps.push(Step { action: Action::Import, kind, name, value });
    }
    table::print(&steps, json)?;
    let blockers = mesos.blockers();
    ensure!(blockers.is_empty(), "{}", blockers.join("; "));
    Ok(())
}
