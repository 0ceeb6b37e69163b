//! Renders operations and releases in one form, with what the principal may view of them.

use platform_state::backups::CLUSTER;
use platform_state::conditions::Code;
use platform_state::namespaces::prefix_of;
use protocol::access::Action;
use routes::types::{
    self, OperationPlan, OperationState, OperationWait, PlannedEffect, ReleaseState,
};
use scheduler_admission::json::timestamp;
use scheduler_admission::permissions::{is_administrator, may_view_path};
use scheduler_admission::{Context, secrets};
use scheduler_core::model::operations::{Effect, Id, Operation, Plan, Target, Verdict};
use scheduler_core::model::releases::{Release, Stage};
use scheduler_core::model::{Path, Workload};
use scheduler_core::operations::{self, Done, Wait};
use scheduler_core::services::status;

/// The maximum number of waits, and of completed parts, in a response.
const LINES_MAX: usize = 1000;

/// Returns whether the principal may view an operation. A namespace inherits none from an earlier one of its name.
pub(crate) fn may_view(context: Context<'_>, operation: &Operation) -> bool {
    let rights = context.permissions;
    is_administrator(rights)
        || match &operation.target {
            Target::Cluster => false,
            Target::Agent { .. } => {
                rights.may_any(Action::DrainAgents) || rights.may_any(Action::MarkAgentsGone)
            }
            Target::Node(_) => rights.may_any(Action::ChangeQuorum),
            Target::Path(path) => {
                let namespace = prefix_of(path.as_str());
                let is_author =
                    operation.author.as_deref().is_some_and(|it| Some(it) == rights.principal());
                (is_author || context.may_view_project(path.as_str()))
                    && context.state.platform.namespaces.created_at(namespace) <= Some(operation.at)
            }
        }
}

fn may_view_workload(context: Context<'_>, workload: &Workload) -> bool {
    match workload {
        Workload::Service(id) => context.state.services.get(id).map_or_else(
            || context.may_view_project(id.as_str()),
            |service| context.may_view_service(service),
        ),
        Workload::Job(name) => context.state.jobs.get(name).map_or_else(
            || context.may_view_project(&name.replace('.', "/")),
            |job| context.may_view_job(job),
        ),
    }
}

fn may_view_volume(context: Context<'_>, volume: &str) -> bool {
    // The name of a framework's volume starts with its role.
    let path = volume.split_once(':').map_or(volume, |(role, _)| role);
    may_view_path(context.permissions, path) || context.may_view_all()
}

fn may_view_effect(context: Context<'_>, effect: &Effect) -> bool {
    effect.workload().is_none_or(|workload| may_view_workload(context, &workload))
        && effect.volume().is_none_or(|volume| may_view_volume(context, volume))
        && (!matches!(effect, Effect::FrameworkAsked { .. }) || context.may_view_all())
        && effect.stored().is_none_or(|name| secrets::may_view(context.permissions, name))
}

/// Renders the effects of a plan that the principal may view.
pub fn plan(context: Context<'_>, plan: &Plan) -> OperationPlan {
    let visible = plan.effects.iter().filter(|effect| may_view_effect(context, effect));
    OperationPlan { digest: plan.digest(), effects: visible.map(effect).collect() }
}

pub(super) fn effect(effect: &Effect) -> PlannedEffect {
    let time = effect.restored_at().map_or_default(|at| format!(" from {}", timestamp(at)));
    PlannedEffect { text: format!("{effect}{time}"), disruptive: effect.is_disruptive() }
}

pub(crate) fn waits(context: Context<'_>, waits: &[Wait]) -> Vec<OperationWait> {
    waits.iter().filter_map(|own| wait(context, own)).take(LINES_MAX).collect()
}

fn wait(context: Context<'_>, wait: &Wait) -> Option<OperationWait> {
    let progress = |key: &str| context.progress?.get(key);
    let shows = |volume: &String| may_view_volume(context, volume);
    let (progress, is_visible) = match wait {
        Wait::Transfer { number, volumes, .. } => {
            (progress(&number.to_string()), volumes.iter().all(shows))
        }
        Wait::Backup { key, volume } => (progress(key), shows(volume)),
        Wait::ClusterBackup => {
            (progress(CLUSTER).filter(|_| is_administrator(context.permissions)), true)
        }
        Wait::Tasks(_) | Wait::Consent { .. } | Wait::Acknowledgement { .. } => {
            (None, context.may_view_all())
        }
        _ => (None, true),
    };
    let text = format!("{wait}{}", progress.map_or_default(|text| format!(": {text}")));
    (is_visible && wait.workload().is_none_or(|workload| may_view_workload(context, &workload)))
        .then(|| OperationWait { code: wait.code().name.into(), blocked: wait.is_blocked(), text })
}

/// Renders an operation without its plan, waits and completed parts.
pub(crate) fn summary(context: Context<'_>, operation: &Operation) -> types::Operation {
    let verdict = operation.verdict.as_ref();
    // The failure of a drain can name any service on its agent.
    let is_confidential = matches!(operation.target, Target::Agent { .. } | Target::Node(_))
        && matches!(verdict, Some(Verdict::Failed(_)))
        && !context.may_view_all();
    types::Operation {
        id: operation.number.to_string(),
        kind: operation.work.kind().into(),
        target: operation.target.to_string(),
        state: match verdict {
            None => OperationState::Running,
            Some(Verdict::Succeeded) => OperationState::Succeeded,
            Some(Verdict::Failed(_)) => OperationState::Failed,
            Some(Verdict::Cancelled(_)) => OperationState::Cancelled,
            Some(Verdict::Superseded(_)) => OperationState::Superseded,
        },
        stage: verdict.is_none().then(|| operation.work.stage().into()),
        author: operation.author.as_ref().map(ToString::to_string),
        reason: operation.reason.as_ref().map(ToString::to_string),
        requested_at: timestamp(operation.at),
        ended_at: operation.ended_at().map(timestamp),
        cause: verdict.and_then(Verdict::cause).filter(|_| !is_confidential),
        ..types::Operation::default()
    }
}

pub(crate) fn operation(context: Context<'_>, operation: &Operation) -> types::Operation {
    let done = operations::done(context.state, context.view, operation);
    let visible = done.iter().filter(|done| match done {
        Done::Moved { volume, .. } | Done::Kept { volume, .. } | Done::Saved { volume } => {
            may_view_volume(context, volume)
        }
        Done::Deleted(effect) => may_view_effect(context, effect),
        Done::ClusterSaved => true,
        Done::ContainerKept(id) => may_view_workload(context, &Workload::Service(id.clone())),
    });
    types::Operation {
        plan: Some(plan(context, &operation.plan)),
        waits: waits(context, &operations::waits(context.state, context.view, operation)),
        done: visible.take(LINES_MAX).map(ToString::to_string).collect(),
        ..summary(context, operation)
    }
}

/// Renders a release without its plan and waits.
pub(crate) fn release_summary(project: &Path, release: &Release) -> types::Operation {
    let state = match release.stage {
        Stage::Succeeded => OperationState::Succeeded,
        Stage::Failed(_) => OperationState::Failed,
        Stage::Cancelled(_) => OperationState::Cancelled,
        Stage::Superseded(_) => OperationState::Superseded,
        _ => OperationState::Running,
    };
    types::Operation {
        id: Id::Release(project.clone(), release.number).to_string(),
        kind: if release.kind.is_rollback() { "rollback" } else { "up" }.into(),
        target: project.to_string(),
        state,
        stage: release.stage.is_active().then(|| release.stage.name().into()),
        author: release.author.as_ref().map(ToString::to_string),
        requested_at: timestamp(release.at),
        ended_at: release.ended_at.map(timestamp),
        cause: release.stage.cause(),
        ..types::Operation::default()
    }
}

pub(crate) fn release(context: Context<'_>, project: &Path, release: &Release) -> types::Operation {
    let (state, view) = (context.state, context.view);
    let deployment = release.stage.deployment().and_then(|id| state.deployments.get(&id));
    let pending = deployment.into_iter().flat_map(|running| &running.pending);
    let services = pending.filter_map(|id| state.services.get(id)).map(|service| Wait::Recovery {
        service: service.id.clone(),
        reason: status(state, view, service).wait(state, view),
    });
    let mut waits = waits(context, &services.collect::<Vec<_>>());
    let own = super::releases::release(context, project, release);
    let code = match own.state {
        ReleaseState::Waiting => Some(Code::DEPENDENCY),
        ReleaseState::Restoring => Some(Code::TRANSFER),
        _ => None,
    };
    waits.extend(code.zip(own.detail).map(|(code, text)| OperationWait {
        code: code.name.into(),
        blocked: false,
        text,
    }));
    let plan = release.plan.as_deref().map(|stored| plan(context, stored));
    types::Operation { plan, waits, ..release_summary(project, release) }
}
