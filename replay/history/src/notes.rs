//! Picks out of an entry the few events that people ask about: failures, clients' changes and access.

use event_log::workloads::path_of;
use platform_state::{Event as Platform, audit, backups, failover, namespaces};
use scheduler_core::model::operations::Target;
use scheduler_core::model::{EndCause, Outcome, Refusal, RunCause, StopCause, Verdict, Workload};
use scheduler_core::template::COPY_OF_LABEL;
use scheduler_core::{Event as Scheduled, Record};
use statemachine::{AgentId, Event, TaskState};
use task_usage::names::workload_of;

/// Clients' commands that are routine work.
const ROUTINE: [&str; 4] = ["StartJob", "SubmitJob", "RepeatRun", "StoreFile"];
/// The platform's events that report a failure, with the fact `cause`.
const PLATFORM_FAILURES: [&str; 2] = ["BackupFailed", "CertificateOrderFailed"];
/// Events that only accompany the one that a client requested.
const INCIDENTAL: [&str; 9] = [
    "InventoryRecorded",
    "OperationStarted",
    "OperationAdvanced",
    "RequestCompleted",
    "ReasonGiven",
    "TokensPruned",
    "GroupsRecorded",
    "SubjectBound",
    "DeploymentStarted",
];

/// What an event is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A job's name, or with a leading slash the id of a service, group or namespace.
    Workload(String),
    Host(AgentId),
    Cluster,
}

/// Each category is indexed and limited by itself, so that a crash loop cannot hide the change that caused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    Failure,
    Change,
    Access,
    Refusal,
    /// A client's start of a job that has neither a reason nor secrets. Scripts submit those by the thousand.
    Start,
}

/// An event of either state machine.
#[derive(Clone, Copy, Debug)]
pub enum Recorded<'a> {
    Cluster(&'a Event),
    /// With the record that contains it.
    Scheduler(&'a Scheduled, &'a Record),
}

/// A notable event.
#[derive(Clone, Debug)]
pub struct Note<'a> {
    pub object: Object,
    pub category: Category,
    pub event: Recorded<'a>,
    /// Whether it serves only to explain other events.
    pub is_routine: bool,
    /// Set if a client requested it.
    pub origin: Option<&'a str>,
    pub principal: Option<&'a str>,
    pub reason: Option<&'a str>,
}

impl From<&Workload> for Object {
    fn from(workload: &Workload) -> Self {
        Self::Workload(match workload {
            Workload::Service(id) => id.to_string(),
            Workload::Job(name) => name.to_string(),
        })
    }
}

impl From<&Target> for Object {
    fn from(target: &Target) -> Self {
        match target {
            Target::Cluster | Target::Node(_) => Self::Cluster,
            Target::Agent { id, .. } => Self::Host(*id),
            Target::Path(path) => Self::Workload(path.to_string()),
        }
    }
}

/// Returns the reason that the client of a record gave.
pub fn reason_of(record: &Record) -> Option<&str> {
    match record.events.last()? {
        Scheduled::Platform(Platform::Audit(audit::Event::ReasonGiven { reason })) => Some(reason),
        _ => None,
    }
}

/// Lists the notable events of an entry.
pub fn notes<'a>(cluster: &'a [statemachine::Record], scheduled: &'a [Record]) -> Vec<Note<'a>> {
    let mut notes = Vec::new();
    for record in cluster {
        let (origin, principal) = (record.origin.as_deref(), record.principal.as_deref());
        let is_own = |it: &&Record| {
            *it.cause == *record.cause
                && (&it.principal, &it.origin) == (&record.principal, &record.origin)
        };
        for event in &record.events {
            let Some((object, category)) = of_cluster(event) else { continue };
            let is_notable = match event {
                Event::TaskKillRequested(_)
                | Event::FrameworkRemoved(_)
                | Event::ResourcesConverted(_) => origin.is_some(),
                // A new leader restarts the timeouts of the disconnected agents.
                Event::AgentDisconnected(_) => record.cause != "Lead",
                _ => true,
            };
            if is_notable {
                let (event, reason) =
                    (Recorded::Cluster(event), scheduled.iter().filter(is_own).find_map(reason_of));
                notes.push(Note {
                    object,
                    category,
                    event,
                    is_routine: false,
                    origin,
                    principal,
                    reason,
                });
            }
        }
    }
    for record in scheduled {
        let (origin, principal) = (record.origin.as_deref(), record.principal.as_deref());
        let (is_routine, reason) = (ROUTINE.contains(&&*record.cause), reason_of(record));
        let note = |event, (object, category)| Note {
            object,
            category,
            event: Recorded::Scheduler(event, record),
            is_routine,
            origin,
            principal,
            reason,
        };
        let before = notes.len();
        for event in &record.events {
            notes.extend(of_scheduler(event).into_iter().map(|it| note(event, it)));
        }
        let requested = record.events.iter().filter(|_| origin.is_some());
        notes.extend(requested.filter_map(|event| {
            Some(Note { is_routine: false, ..note(event, of_run(event, record)?) })
        }));
        if notes.len() == before
            && origin.is_some()
            && !principal.is_some_and(namespaces::is_node)
            && !is_routine
        {
            let requested = record.events.iter().find(|it| !INCIDENTAL.contains(&it.name()));
            notes.extend(requested.map(|it| note(it, (object_of(it), Category::Change))));
        }
    }
    notes
}

/// Classifies a client's start of a job, and its definition of a job that copies a service.
fn of_run(event: &Scheduled, record: &Record) -> Option<(Object, Category)> {
    match event {
        Scheduled::RunCreated { cause: RunCause::Manual, .. } => {
            let has_secrets = record.events.iter().any(
                |own| matches!(own, Scheduled::JobDefined { spec, .. } if !spec.task.secrets.is_empty()),
            );
            let is_notable = has_secrets || reason_of(record).is_some();
            Some((object_of(event), if is_notable { Category::Access } else { Category::Start }))
        }
        Scheduled::JobDefined { job, spec, .. } => {
            let service = spec.task.template.containers.first()?.labels.get(COPY_OF_LABEL)?;
            // Any client can set the label, so it selects only a service in the job's own group.
            let (group, _) = job.rsplit_once('.').filter(|_| !service.contains('/'))?;
            Some((Object::Workload(format!("{}/{service}", path_of(group))), Category::Access))
        }
        _ => None,
    }
}

/// Classifies a cluster event that may be notable, depending on its record.
pub(crate) fn of_cluster(event: &Event) -> Option<(Object, Category)> {
    use Category::{Change, Failure};
    Some(match event {
        Event::LeaderElected(_) => (Object::Cluster, Failure),
        Event::AgentDisconnected(it) => (Object::Host(it.id), Failure),
        Event::AgentUnreachable(it) => (Object::Host(it.id), Failure),
        Event::AgentUnregistered(it) => (Object::Host(it.id), Change),
        Event::AgentGone(it) => (Object::Host(it.id), Change),
        Event::AgentDraining(it) => (Object::Host(it.id), Change),
        Event::AgentDeactivated(it) => (Object::Host(it.id), Change),
        Event::AgentReactivated(it) => (Object::Host(it.id), Change),
        Event::ResourcesConverted(it) => (Object::Host(it.agent), Change),
        Event::TaskKillRequested(it) => {
            (workload_of(&it.key.task).map_or(Object::Cluster, Object::Workload), Change)
        }
        Event::FrameworkRemoved(_)
        | Event::QuotasUpdated(_)
        | Event::WeightsUpdated(_)
        | Event::MaintenanceScheduled(_)
        | Event::MachinesDowned(_)
        | Event::MachinesUpped(_) => (Object::Cluster, Change),
        _ => return None,
    })
}

fn of_scheduler(event: &Scheduled) -> Vec<(Object, Category)> {
    let category = match event {
        Scheduled::TasksPreempted { eviction } => {
            let victims = eviction
                .victims
                .iter()
                .map(|it| workload_of(&it.task.task).map_or(Object::Cluster, Object::Workload));
            let victims: std::collections::BTreeSet<_> = victims.collect();
            return victims.into_iter().map(|it| (it, Category::Failure)).collect();
        }
        Scheduled::Platform(Platform::Backups(backups::Event::TransferStarted {
            transfer,
            ..
        })) => {
            let paths = transfer.volumes.iter().flat_map(|(it, _)| {
                it.users.iter().chain(it.users.is_empty().then_some(&it.owner))
            });
            let paths: std::collections::BTreeSet<_> = paths.filter(|it| it.len() > 1).collect();
            return paths
                .iter()
                .map(|it| (Object::Workload(it.to_string()), Category::Change))
                .collect();
        }
        Scheduled::Platform(Platform::Failover(failover::Event::FailoverCompleted {
            failover,
            ..
        })) => {
            let services = failover.services.iter();
            return services
                .map(|id| (Object::Workload(id.to_string()), Category::Failure))
                .collect();
        }
        Scheduled::ServiceDefined { .. }
        | Scheduled::ServiceAutoscaled { .. }
        | Scheduled::ServiceDeleted { .. }
        | Scheduled::JobDefined { .. }
        | Scheduled::JobDeleted { .. } => Category::Change,
        Scheduled::FailureRecorded { .. }
        | Scheduled::HealthReported { is_healthy: false, .. }
        | Scheduled::DeploymentEnded { outcome: Outcome::Failed { .. }, .. }
        | Scheduled::InstanceContactChanged { silence: Some(_), .. }
        | Scheduled::AttemptEvacuated { .. }
        | Scheduled::SlotsSkipped { .. }
        | Scheduled::StopRefusalChanged { refusal: Some(Refusal::NotNow(_)), .. }
        | Scheduled::AgentHealthChanged { fault: Some(_), .. } => Category::Failure,
        Scheduled::InstanceWithdrawn { stopping, .. } if stopping.cause == StopCause::Evacuated => {
            Category::Failure
        }
        Scheduled::AttemptEnded { end, .. } if end.cause() == EndCause::Reclaimed => {
            Category::Failure
        }
        // Any other kill was requested, and that request is a note of its own.
        Scheduled::AttemptEnded { end, .. }
            if matches!(end.verdict, Verdict::Failed | Verdict::Retry(_))
                && (end.state != TaskState::Killed || end.cause() == EndCause::TimeLimit) =>
        {
            Category::Failure
        }
        Scheduled::Platform(Platform::Audit(audit::Event::AccessGranted { .. })) => {
            Category::Access
        }
        Scheduled::Platform(Platform::Audit(audit::Event::RequestsRefused { .. })) => {
            Category::Refusal
        }
        Scheduled::Platform(it) if PLATFORM_FAILURES.contains(&it.name()) => Category::Failure,
        _ => return Vec::new(),
    };
    vec![(object_of(event), category)]
}

/// Returns what a scheduler event is about. Secrets and memberships belong to their namespace.
pub(crate) fn object_of(event: &Scheduled) -> Object {
    match event {
        Scheduled::AgentHealthChanged { agent, .. }
        | Scheduled::InventoryRecorded { agent, .. } => Object::Host(*agent),
        Scheduled::OperationStarted { operation } => (&operation.target).into(),
        Scheduled::OperationAdvanced { target, .. } | Scheduled::OperationEnded { target, .. } => {
            target.into()
        }
        Scheduled::DeploymentEnded { outcome: Outcome::Failed { service: path, .. }, .. }
        | Scheduled::ReleaseRequested { project: path, .. }
        | Scheduled::ReleaseSourceStored { project: path, .. }
        | Scheduled::ReleaseAdvanced { project: path, .. }
        | Scheduled::ReleasesDeleted { project: path }
        | Scheduled::GroupDefined { group: path, .. }
        | Scheduled::GroupDeleted { group: path, .. } => Object::Workload(path.to_string()),
        Scheduled::Platform(it) => {
            let named = it.facts().into_iter().find_map(|(fact, value)| match fact {
                "service" | "job" | "project" => Some(value),
                "namespace" => Some(format!("/{value}")),
                "path" if matches!(it, Platform::Backups(_)) => Some(value),
                "name" if matches!(it, Platform::Secrets(_)) => {
                    Some(format!("/{}", value.split_once('/')?.0))
                }
                _ => None,
            });
            named
                .filter(|it| !matches!(it.as_str(), "" | "/"))
                .map_or(Object::Cluster, Object::Workload)
        }
        _ => event.workload().as_ref().map_or(Object::Cluster, Object::from),
    }
}
