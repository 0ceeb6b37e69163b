//! Renders releases.

use routes::types::{self, ReleaseKind, ReleaseState, ReleasedService};
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::model::releases::{Kind, Release, Stage};
use scheduler_core::model::{Path, Version};
use scheduler_core::releases::{Obstacle, obstacle};

pub(crate) fn release(context: Context<'_>, project: &Path, release: &Release) -> types::Release {
    let (state, deployed) = (context.state, &release.content);
    let kind = match release.kind {
        Kind::Up => ReleaseKind::Up,
        Kind::Rollback { .. } | Kind::Undo => ReleaseKind::Rollback,
        Kind::Found => ReleaseKind::Found,
    };
    let has_definition = |id: &Path| {
        state.service(id).is_some_and(|service| deployed.includes(id, &service.current))
    };
    let visible =
        deployed.services.iter().filter(|(id, version)| context.may_view_at(id, &version.spec));
    types::Release {
        number: release.number,
        kind,
        state: word(&release.stage),
        current: state
            .projects
            .get(project)
            .is_some_and(|history| history.current == Some(release.number)),
        in_place: if release.named.is_empty() {
            deployed.services.keys().all(has_definition)
        } else {
            release.named.iter().all(has_definition)
        },
        author: release.author.as_ref().map(ToString::to_string),
        requested_at: timestamp(release.at),
        ended_at: release.ended_at.map(timestamp),
        detail: detail(context, project, release),
        deployment_id: release.stage.deployment().or(release.deployment).map(|id| id.to_string()),
        restores: release.kind.restores(),
        with_data: release.kind.restores_data(),
        snapshot_at: release.snapshot.as_ref().map(|snapshot| timestamp(snapshot.at)),
        has_source: state.platform.projects.sources.get(project.as_str(), release.number).is_some(),
        services: visible.map(|(id, version)| service(id, version)).collect(),
        jobs: deployed.jobs.keys().map(ToString::to_string).collect(),
    }
}

fn word(stage: &Stage) -> ReleaseState {
    match stage {
        Stage::Waiting => ReleaseState::Waiting,
        Stage::Saving(_) => ReleaseState::Saving,
        Stage::Stopping(_) => ReleaseState::Stopping,
        Stage::Extracting(_) | Stage::Restoring(_) | Stage::Reverting(_) => ReleaseState::Restoring,
        Stage::Deploying(_) => ReleaseState::Deploying,
        Stage::Succeeded => ReleaseState::Succeeded,
        Stage::Failed(_) => ReleaseState::Failed,
        Stage::Superseded(_) => ReleaseState::Superseded,
        Stage::Cancelled(_) => ReleaseState::Cancelled,
    }
}

fn detail(context: Context<'_>, project: &Path, release: &Release) -> Option<String> {
    match &release.stage {
        Stage::Waiting => Some(match obstacle(context.state, project, release)? {
            Obstacle::Step(step) => format!("the step {} is running", step.id),
            Obstacle::Release(earlier) => {
                format!("release {} is {}", earlier.number, word(&earlier.stage))
            }
        }),
        Stage::Extracting(numbers) | Stage::Restoring(numbers) => {
            let (number, transfer) = context
                .state
                .platform
                .backups
                .active()
                .find(|(number, _)| numbers.contains(number))?;
            let volumes: Vec<String> =
                transfer.volumes.iter().map(|(volume, _)| volume.describe()).collect();
            Some(format!(
                "transfer {number} of {} is {}",
                volumes.join(", "),
                transfer.phase.name()
            ))
        }
        stage => stage.cause(),
    }
}

fn service(id: &Path, version: &Version) -> ReleasedService {
    let template = &version.spec.template;
    let image =
        template.containers.first().and_then(|container| container.image.as_ref()).map(|image| {
            version
                .images
                .digest(&image.name)
                .filter(|_| !image.name.contains('@'))
                .map_or_else(|| image.name.clone(), |digest| format!("{}@{digest}", image.name))
        });
    let network = template.network.cluster().into_iter();
    let names = network.flat_map(|own| {
        own.published
            .iter()
            .map(|port| format!("{}:{}", port.port, port.target))
            .chain(own.aliases.iter().cloned())
    });
    ReleasedService {
        id: id.to_string(),
        version: timestamp(version.at),
        image,
        files: template.files().count(),
        secrets: version
            .spec
            .secrets
            .iter()
            .map(|(name, at)| (name.to_string(), timestamp(*at)))
            .collect(),
        names: names.chain(template.routes.iter().map(|route| route.host.clone())).collect(),
    }
}
