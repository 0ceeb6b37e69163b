//! Turns one note into an incident, with what its own entry says.

use event_log::incidents::{Incident, time_text};
use history::notes::{Category, Note, Object, Recorded};
use platform_state::audit::{Access, Event as Audit, SIGNAL};
use platform_state::conditions::Code;
use platform_state::{Event as Platform, backups, failover, people, secrets};
use protocol::redact::uri_passwords;
use scheduler_core::model::{
    ActionKind, EndCause, Evacuation, Eviction, Failure, Outcome, Path, Refusal, Scale, Skip,
    StopCause, Uuid, messages,
};
use scheduler_core::{Event as Scheduled, Record};
use statemachine::{AgentId, Event, TaskState, Time};
use task_usage::names::workload_of;

use super::commands::{self, Live};
use super::placements::moved_instances;
use super::search::{Entry, Found, Launched, Search};

/// The cause of a record that repeats a withdrawal with an earlier time, once no proxy has a request for the instance.
const RELEASE: &str = "ReleaseInstances";

/// An incident whose cause has not been traced yet.
pub(super) struct Draft {
    pub(super) incident: Incident,
    pub(super) category: Category,
    /// The entry of the first occurrence.
    pub(super) index: u64,
    pub(super) agent: Option<AgentId>,
    /// The version of the instance that failed.
    pub(super) version: Option<Time>,
    /// The time between its latest two occurrences.
    pub(super) pause_ms: u64,
    /// An instance whose event recurs, and counts once.
    pub(super) instance: Option<Uuid>,
    pub(super) evacuation: Option<Evacuation>,
}

impl Draft {
    pub(super) fn new(incident: Incident, category: Category, index: u64) -> Self {
        let (agent, version, pause_ms, instance, evacuation) = Default::default();
        Self { incident, category, index, agent, version, pause_ms, instance, evacuation }
    }

    pub(super) fn of(search: &mut Search<'_>, entry: &Entry, note: &Note<'_>) -> Found<Self> {
        let at = entry.batch.at.0;
        let other = |object: &str, name: &str| Incident {
            object: object.into(),
            ..Incident::of_workload(name, at)
        };
        let (mut incident, agent) = match &note.object {
            Object::Workload(name) => (Incident::of_workload(name, at), None),
            Object::Host(id) => (other("host", &search.hostname(*id)?), Some(*id)),
            Object::Cluster => (other("cluster", "cluster"), None),
        };
        incident.index = Some(entry.index);
        if note.category != Category::Failure {
            [incident.principal, incident.origin, incident.reason] =
                [note.principal, note.origin, note.reason].map(|it| it.map(str::to_owned));
        }
        let category = note.category;
        let mut draft = Self { agent, ..Self::new(incident, category, entry.index) };
        match note.event {
            Recorded::Cluster(event) => draft.read_cluster(event),
            Recorded::Scheduler(event, _) if category == Category::Failure => {
                draft.read_failure(search, event)?;
            }
            Recorded::Scheduler(event, record) => {
                draft.read_action(event, record);
                draft.read_use(search.live, event, record);
            }
        }
        if draft.incident.is_any(&[Code::DEPLOYMENT_FAILED]) {
            let events = entry.scheduled.iter().flat_map(|it| &it.events);
            let mut own = events
                .filter(|it| it.service().is_some_and(|it| it.as_str() == draft.incident.name));
            let stalled = own.find_map(stalled_task).map(|it| (it.task.to_string(), it.agent));
            (draft.incident.task_id, draft.agent) = stalled.unzip();
        }
        if draft.incident.kind.is_empty() {
            draft.read_facts(search, note.event);
        }
        Ok(draft)
    }

    /// Returns it as a cause or a fact.
    pub(super) fn into_event(self) -> Incident {
        Incident { is_action: self.category != Category::Failure, ..self.incident }
    }

    fn set(&mut self, kind: &str, summary: &str) {
        (self.incident.kind, self.incident.summary) = (kind.into(), summary.into());
    }

    fn because(&mut self, code: Code, summary: &str, cause: &str) {
        self.set(code.name, summary);
        self.incident.cause =
            Some(uri_passwords(cause).trim().to_owned()).filter(|it| !it.is_empty());
    }

    /// Describes any event by its name and its facts.
    fn read_facts(&mut self, search: &Search<'_>, event: Recorded<'_>) {
        let (name, facts) = history::services::describe(event, &search.names);
        let spaced = name
            .chars()
            .flat_map(|it| it.is_uppercase().then_some(' ').into_iter().chain(it.to_lowercase()));
        self.set(
            if self.category == Category::Failure { Code::FAILURE.name } else { "change" },
            spaced.collect::<String>().trim(),
        );
        self.incident.cause = facts.get("failure").map(ToString::to_string);
        let facts = facts
            .0
            .iter()
            .filter(|it| !["service", "job", "namespace", "failure"].contains(&&*it.0));
        self.incident.add(
            "event",
            facts.map(|(name, it)| format!("{name}={it}")).reduce(|all, it| format!("{all} {it}")),
        );
    }

    fn read_cluster(&mut self, event: &Event) {
        const SILENT: &str = "the leader lost contact with its agent; the host, the network, the agent or a master has failed";
        match event {
            Event::LeaderElected(it) => {
                self.set(
                    Code::FAILOVER.name,
                    &format!("master {} took over as the leader", it.leader),
                );
            }
            Event::AgentDisconnected(_) => {
                self.because(Code::DISCONNECTED, "lost its connection", SILENT);
            }
            Event::AgentUnreachable(_) => {
                self.because(Code::UNREACHABLE, "became unreachable", SILENT);
            }
            Event::AgentUnregistered(it) if it.replaced => {
                self.set("removed", "registered as a new agent");
            }
            Event::AgentUnregistered(_) => self.set("removed", "left the cluster"),
            Event::AgentGone(_) => self.set("removed", "was marked gone"),
            Event::AgentDraining(_) => self.set("drained", "was drained"),
            Event::AgentDeactivated(_) => self.set("change", "was deactivated"),
            Event::AgentReactivated(_) => self.set("reactivated", "was reactivated"),
            Event::MaintenanceScheduled(it) => {
                let machines = it.windows.iter().flat_map(|window| &window.machines);
                let hosts: Vec<&str> = machines.map(|machine| &*machine.hostname).collect();
                let hosts = if hosts.is_empty() { "no host".into() } else { hosts.join(", ") };
                self.set("change", "had its maintenance schedule replaced");
                self.incident.add("hosts", [hosts]);
            }
            Event::TaskKillRequested(it) => {
                self.set("killed", "had a task killed");
                self.incident.task_id = Some(it.key.task.to_string());
            }
            _ => {}
        }
    }

    fn read_failure(&mut self, search: &mut Search<'_>, event: &Scheduled) -> Found<()> {
        match event {
            Scheduled::FailureRecorded { failure, .. } => {
                (self.agent, self.version) = (Some(failure.agent), Some(failure.version));
                self.read_end(&failure.task, failure.cause(), &failure.message);
            }
            Scheduled::AttemptEnded { task, end, .. } => {
                self.agent = search.newest.scheduler.find_attempt(task).map(|it| it.0);
                self.read_end(task, end.cause(), &end.message);
            }
            Scheduled::HealthReported { task, cause, .. } => {
                self.because(
                    Code::HEALTH_CHECK,
                    "failed a health check",
                    cause.as_deref().unwrap_or_default(),
                );
                self.incident.task_id = Some(task.to_string());
            }
            Scheduled::StopRefusalChanged {
                task, refusal: Some(Refusal::NotNow(cause)), ..
            } => {
                self.because(Code::MEMBER_SET, "had a member refuse to stop", cause);
                self.incident.task_id = Some(task.to_string());
            }
            Scheduled::DeploymentEnded {
                outcome: Outcome::Failed { cause, rollback, .. }, ..
            } => {
                let end = if rollback.is_some() { ", and was rolled back" } else { "" };
                self.because(Code::DEPLOYMENT_FAILED, &format!("failed to deploy{end}"), cause);
            }
            Scheduled::InstanceContactChanged { service, instance, .. }
            | Scheduled::InstanceWithdrawn { service, instance, .. } => {
                if let Scheduled::InstanceWithdrawn { stopping, .. } = event {
                    self.evacuation = stopping.evacuation;
                    self.set(Code::EVACUATED.name, "had to stop an instance");
                } else {
                    self.set(Code::LOST.name, "lost contact with an instance");
                }
                self.incident.task_id = Some(format!("{}{instance}", service.task_prefix()));
                self.instance = Some(*instance);
                self.agent = search.agent_of(Launched::Instance(service, *instance), self.index)?;
            }
            Scheduled::AttemptEvacuated { task, cause, .. } => {
                self.evacuation = *cause;
                self.set(Code::EVACUATED.name, "had to stop a task");
                self.incident.task_id = Some(task.to_string());
                self.agent = search.agent_of(Launched::Attempt(task), self.index)?;
            }
            Scheduled::SlotsSkipped { skip, .. } => self.read_skip(*skip),
            Scheduled::AgentHealthChanged { fault: Some(fault), .. } => {
                let kind =
                    if &*fault.cause == "DISK_FULL" { Code::DISK_FULL } else { Code::HOST_FAULT };
                self.because(kind, "could not accept tasks", &fault.message);
            }
            Scheduled::Platform(Platform::Failover(failover::Event::FailoverCompleted {
                failover,
                ..
            })) => {
                self.agent = Some(failover.former);
                self.set(Code::FAILED_OVER.name, &failover.describe(|time| time_text(time.0)));
            }
            Scheduled::TasksPreempted { eviction } => self.read_eviction(search, eviction),
            _ => {}
        }
        Ok(())
    }

    fn read_skip(&mut self, skip: Skip) {
        let cause = if skip.is_overlap {
            "an earlier run had not ended"
        } else {
            "its time passed before a leader could start it"
        };
        self.because(Code::SKIPPED, "skipped a run", cause);
        self.incident.count = skip.count.into();
    }

    /// Describes the end of a task. An exit status does not say why a process exited.
    pub(super) fn read_end(&mut self, task: &str, cause: EndCause, message: &str) {
        let detail = messages::detail(cause, message);
        self.incident.task_id = Some(task.into());
        match cause {
            EndCause::Unhealthy => self.because(Code::UNHEALTHY, "was killed as unhealthy", detail),
            EndCause::OutOfMemory => self.because(Code::OUT_OF_MEMORY, "was OOM-killed", detail),
            EndCause::Lost => self.because(Code::LOST, "lost a task", detail),
            EndCause::Reclaimed => self.because(Code::PREEMPTED, "had a task preempted", detail),
            EndCause::Exited => self.set(Code::EXITED.name, &uri_passwords(detail)),
            EndCause::TimeLimit | EndCause::Other => self.because(Code::FAILED, "failed", detail),
        }
    }

    fn read_eviction(&mut self, search: &Search<'_>, eviction: &Eviction) {
        let own = (self.incident.object != "cluster").then(|| self.incident.name.clone());
        let victims: Vec<_> =
            eviction.victims.iter().filter(|it| workload_of(&it.task.task) == own).collect();
        let (Some(victim), Object::Workload(claimant)) =
            (victims.last(), Object::from(&eviction.claimant))
        else {
            return;
        };
        self.incident.clues.claimant = Some(claimant)
            .filter(|it| eviction.framework.is_none() && search.may_view(it, eviction.at));
        let text = if self.incident.clues.claimant.is_some() {
            eviction.explain(victim)
        } else {
            eviction.explain_anonymously(victim)
        };
        self.because(
            Code::PREEMPTED,
            "had a task preempted",
            text.split(". ").next().unwrap_or_default(),
        );
        (self.agent, self.incident.count) = (Some(eviction.agent), victims.len() as u64);
        self.incident.task_id = Some(victim.task.task.to_string());
    }

    fn read_action(&mut self, event: &Scheduled, record: &Record) {
        let secret = record.events.iter().find_map(|it| match it {
            Scheduled::Platform(Platform::Secrets(secrets::Event::SecretSet { name, .. })) => {
                Some(name)
            }
            _ => None,
        });
        self.incident.principal = self.incident.principal.take().or_else(|| author(record, event));
        match (event, secret) {
            (Scheduled::ServiceDefined { .. } | Scheduled::JobDefined { .. }, Some(name)) => {
                self.set("updated", &format!("was given a new value of the secret {name}"));
            }
            (Scheduled::ServiceDefined { service, deployment, spec, scale, .. }, _) => {
                match (action(record, *deployment, service), spec, scale) {
                    (Some((_, true)), Some(spec), _) if spec.lifecycle.stopped => {
                        self.set("rolled-back", "was stopped for a rollback");
                    }
                    (Some((_, true)), ..) => self.set("rolled-back", "was rolled back"),
                    (Some((ActionKind::Start, _)), ..) => self.set("created", "was created"),
                    (_, Some(spec), _) if spec.lifecycle.stopped => {
                        self.set("stopped", "was stopped");
                    }
                    (Some((ActionKind::Restart, _)), None, _) => {
                        self.set("restarted", "was restarted");
                    }
                    (_, None, Scale::Count(count)) => {
                        self.set("scaled", &format!("was scaled to {count}"));
                    }
                    _ => self.set("updated", "was updated"),
                }
            }
            (Scheduled::ServiceAutoscaled { step, .. }, _) => {
                self.set("scaled", &format!("scaled itself {step}"));
            }
            (Scheduled::JobDefined { .. }, _) => self.set("updated", "was defined"),
            (Scheduled::ServiceDeleted { .. } | Scheduled::JobDeleted { .. }, _) => {
                self.set("deleted", "was deleted");
            }
            (
                Scheduled::Platform(Platform::People(people::Event::TokenCreated {
                    token, ..
                })),
                _,
            ) if token.kind == people::Kind::Session => {
                self.set("sign-in", "sign-in");
            }
            (
                Scheduled::Platform(Platform::Backups(backups::Event::TransferStarted {
                    transfer,
                    ..
                })),
                _,
            ) if self.incident.object != "cluster" => match &transfer.source {
                backups::Source::Agent(_) => self.set("change", "began to move its volumes"),
                backups::Source::Kept { at } => {
                    self.set(
                        "change",
                        &format!("began to restore the copy of {}", time_text(at.0)),
                    );
                }
                backups::Source::Backup { at, .. } => {
                    self.set(
                        "change",
                        &format!("began to restore the backup of {}", time_text(at.0)),
                    );
                }
            },
            _ => {}
        }
    }

    /// Describes what a client has run, signalled, killed or accessed.
    fn read_use(&mut self, live: Option<&Live<'_>>, event: &Scheduled, record: &Record) {
        match event {
            Scheduled::Platform(Platform::Audit(Audit::AccessGranted {
                access,
                count,
                command,
            })) => {
                if access.action == SIGNAL {
                    self.set("signal", &format!("was sent {}", access.detail));
                } else {
                    self.set("access", &access.action);
                    let detail = commands::detail(live, access, command.as_ref());
                    self.read_access(access, *count, detail);
                }
            }
            Scheduled::Platform(Platform::Audit(Audit::RequestsRefused { access, count })) => {
                self.set("refused", &format!("refused {}", access.action));
                self.read_access(access, *count, access.detail.clone());
            }
            Scheduled::InstanceWithdrawn { service, instance, stopping }
                if stopping.cause == StopCause::Requested =>
            {
                self.set("killed", "had an instance killed");
                self.incident.task_id = Some(format!("{}{instance}", service.task_prefix()));
            }
            Scheduled::JobDefined { job, spec, .. } if self.category == Category::Access => {
                self.set("access", "run");
                self.incident.add("job", [job.to_string()]);
                self.incident.add("detail", commands::of_job(live, job, spec));
            }
            Scheduled::RunCreated { job, .. } => {
                self.set("started", "was started");
                for own in &record.events {
                    let Scheduled::JobDefined { spec, .. } = own else { continue };
                    self.incident.add("command", commands::of_job(live, job, spec));
                    self.incident.add("secrets", spec.task.secrets.keys().map(ToString::to_string));
                }
            }
            _ => {}
        }
    }

    fn read_access(&mut self, access: &Access, count: u64, detail: String) {
        self.incident.count = count;
        self.incident.task_id = Some(access.task.clone()).filter(|it| !it.is_empty());
        self.incident.add("detail", Some(detail).filter(|it| !it.is_empty()));
    }
}

impl Entry {
    /// Lists the notes that are incidents or actions of their own.
    pub(super) fn reported_notes(&self) -> Vec<Note<'_>> {
        let (mut notes, moved) = (self.notes(), moved_instances(&self.scheduled));
        notes.retain(|note| match note.event {
            _ if note.is_routine => false,
            Recorded::Scheduler(Scheduled::InstanceWithdrawn { instance, .. }, record) => {
                !moved.contains(instance) && &*record.cause != RELEASE
            }
            Recorded::Scheduler(event, _) => stalled_task(event).is_none(),
            Recorded::Cluster(_) => true,
        });
        notes
    }
}

/// Returns the task that a failing deployment has waited for, which is part of that incident.
fn stalled_task(event: &Scheduled) -> Option<&Failure> {
    let Scheduled::FailureRecorded { failure, .. } = event else { return None };
    matches!(failure.state, TaskState::Staging | TaskState::Starting | TaskState::Running)
        .then_some(&**failure)
}

/// Returns the author of the deployment that changes a service. The later stages of a release have no client.
fn author(record: &Record, event: &Scheduled) -> Option<String> {
    let (Scheduled::ServiceDefined { service, .. } | Scheduled::ServiceDeleted { service, .. }) =
        event
    else {
        return None;
    };
    record.events.iter().find_map(|event| match event {
        Scheduled::DeploymentStarted { steps, author, .. }
            if steps.iter().flatten().any(|action| action.service == *service) =>
        {
            author.as_ref().map(ToString::to_string)
        }
        _ => None,
    })
}

/// Returns what a deployment does to a service, and whether it is a rollback.
fn action(record: &Record, id: Uuid, service: &Path) -> Option<(ActionKind, bool)> {
    record.events.iter().find_map(|event| match event {
        Scheduled::DeploymentStarted { deployment, steps, rollback_of, .. }
            if *deployment == id =>
        {
            steps
                .iter()
                .flatten()
                .find(|it| it.service == *service)
                .map(|it| (it.kind, rollback_of.is_some()))
        }
        _ => None,
    })
}
