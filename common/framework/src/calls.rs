//! Builds and inspects scheduler calls, and the events that the library generates itself.

use nix::unistd::{User, gethostname, getuid};
use protocol::v1::framework_info::capability::Type as Capability;
use protocol::v1::offer::{Operation, operation};
use protocol::v1::scheduler::call::{self, Subscribe, Type};
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::task_status::{Reason, Source};
use protocol::v1::{
    Filters, FrameworkInfo, OfferId, TaskId, TaskInfo, TaskState, TaskStatus, framework_info,
};

use crate::transport::timestamp;

const MERGED_OFFERS_MAX: usize = 1000;

pub fn of(kind: Type) -> Call {
    Call { r#type: Some(kind.into()), ..Call::default() }
}

pub fn accept(offer_ids: Vec<OfferId>, operations: Vec<Operation>, filters: Filters) -> Call {
    let accept = call::Accept { offer_ids, operations, filters: Some(filters) };
    Call { accept: Some(accept), ..of(Type::Accept) }
}

/// Builds the call for `launchTasks`, which declines the offers if there are no tasks.
pub fn launch(offer_ids: Vec<OfferId>, task_infos: Vec<TaskInfo>, filters: Filters) -> Call {
    if task_infos.is_empty() {
        return decline(offer_ids, filters);
    }
    accept(offer_ids, vec![operation(task_infos)], filters)
}

/// Builds a LAUNCH operation.
pub fn operation(task_infos: Vec<TaskInfo>) -> Operation {
    Operation {
        r#type: Some(operation::Type::Launch.into()),
        launch: Some(operation::Launch { task_infos }),
        ..Operation::default()
    }
}

pub fn decline(offer_ids: Vec<OfferId>, filters: Filters) -> Call {
    Call { decline: Some(call::Decline { offer_ids, filters: Some(filters) }), ..of(Type::Decline) }
}

pub fn kill(task_id: TaskId) -> Call {
    Call { kill: Some(call::Kill { task_id, ..call::Kill::default() }), ..of(Type::Kill) }
}

/// Builds a RECONCILE, which is implicit if there are no tasks.
pub fn reconcile(tasks: Vec<call::reconcile::Task>) -> Call {
    Call { reconcile: Some(call::Reconcile { tasks }), ..of(Type::Reconcile) }
}

/// Returns `None` for an update that needs no acknowledgement.
pub fn acknowledge(status: TaskStatus) -> Option<Call> {
    let uuid = status.uuid.filter(|uuid| !uuid.is_empty())?;
    let acknowledge =
        call::Acknowledge { agent_id: status.agent_id?, task_id: status.task_id, uuid };
    Some(Call { acknowledge: Some(acknowledge), ..of(Type::Acknowledge) })
}

/// Fills in the user and hostname, as the v0 driver does.
pub fn with_defaults(mut framework: FrameworkInfo) -> FrameworkInfo {
    if framework.user.is_empty() {
        let user = User::from_uid(getuid()).ok().flatten();
        framework.user = user.map_or_else(|| getuid().to_string(), |user| user.name);
    }
    if framework.hostname().is_empty() {
        framework.hostname = gethostname().ok().and_then(|name| name.into_string().ok());
    }
    framework
}

/// Iterates over the tasks that a call launches.
pub(crate) fn launched(call: &Call) -> impl Iterator<Item = &TaskInfo> {
    call.accept.iter().flat_map(|accept| &accept.operations).flat_map(|operation| {
        let group = operation.launch_group.iter().flat_map(|it| &it.task_group.tasks);
        operation.launch.iter().flat_map(|it| &it.task_infos).chain(group)
    })
}

pub(crate) fn offer_ids(call: &Call) -> &[OfferId] {
    match (call.r#type(), &call.accept, &call.decline) {
        (Type::Accept, Some(accept), _) => &accept.offer_ids,
        (Type::Decline, _, Some(decline)) => &decline.offer_ids,
        _ => &[],
    }
}

/// Appends `next` to `queued` if both decline with the same filters. The v0 API declines one offer per call, and each call
/// waits for a journal commit.
pub(crate) fn merge_declines(queued: &mut Call, next: &Call) -> bool {
    if [queued.r#type(), next.r#type()] == [Type::Decline; 2]
        && let (Some(queued), Some(next)) = (&mut queued.decline, &next.decline)
        && queued.filters == next.filters
        && queued.offer_ids.len() < MERGED_OFFERS_MAX
    {
        queued.offer_ids.extend_from_slice(&next.offer_ids);
        return true;
    }
    false
}

/// Applies a delivered call to the SUBSCRIBE that restores the framework on the next leader.
pub(crate) fn update_subscription(subscribe: &mut Subscribe, call: Call) {
    let selects = |roles: &[String], role: &String| roles.is_empty() || roles.contains(role);
    match (call.r#type(), call.update_framework) {
        (Type::Revive, _) => {
            let revived = call.revive.unwrap_or_default().roles;
            subscribe.suppressed_roles.retain(|role| !selects(&revived, role));
        }
        (Type::Suppress, _) => {
            let added = call.suppress.unwrap_or_default().roles;
            let mut roles = roles(&subscribe.framework_info);
            roles.retain(|role| selects(&added, role) || subscribe.suppressed_roles.contains(role));
            subscribe.suppressed_roles = roles;
        }
        (Type::UpdateFramework, Some(update)) => {
            subscribe.framework_info = update.framework_info;
            subscribe.suppressed_roles = update.suppressed_roles;
            subscribe.offer_constraints = update.offer_constraints;
        }
        _ => {}
    }
}

fn roles(framework: &FrameworkInfo) -> Vec<String> {
    if has_capability(framework, Capability::MultiRole) {
        framework.roles.clone()
    } else {
        vec![framework.role().to_owned()]
    }
}

pub fn capabilities(
    kinds: impl IntoIterator<Item = Capability>,
) -> Vec<framework_info::Capability> {
    kinds.into_iter().map(|it| framework_info::Capability { r#type: Some(it.into()) }).collect()
}

fn has_capability(framework: &FrameworkInfo, capability: Capability) -> bool {
    framework.capabilities.iter().any(|it| it.r#type() == capability)
}

pub(crate) fn event(kind: event::Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}

/// Returns a terminal update for each task of an ACCEPT that the master will never apply.
pub(crate) fn failed_launches(
    call: &Call,
    framework: &FrameworkInfo,
    reason: Reason,
    message: &str,
) -> Vec<Event> {
    let state = match reason {
        Reason::TaskInvalid => TaskState::TaskError,
        _ if has_capability(framework, Capability::PartitionAware) => TaskState::TaskDropped,
        _ => TaskState::TaskLost,
    };
    let update = |task: &TaskInfo| {
        let status = TaskStatus {
            task_id: task.task_id.clone(),
            agent_id: Some(task.agent_id.clone()),
            state: state.into(),
            source: Some(Source::Master.into()),
            reason: Some(reason.into()),
            message: Some(message.to_owned()),
            timestamp: Some(timestamp()),
            ..TaskStatus::default()
        };
        Event { update: Some(event::Update { status }), ..event(event::Type::Update) }
    };
    launched(call).map(update).collect()
}
