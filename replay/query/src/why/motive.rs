//! Follows the built-in scheduler's events, to name the deployment and the client behind its kill of a task,
//! and the reasons for its choice of a host.

use history::notes::reason_of;
use scheduler_core::model::{Evacuation, JobTask, RunOutcome, Scale, StopCause, Stopping};
use scheduler_core::{Event, Record};

/// Why the built-in scheduler stops one task.
#[derive(Debug, Default)]
pub(super) struct Motive {
    /// The latest deployment of the task's service, and its client.
    deployment: Option<(String, String)>,
    /// The count that a running deployment has set.
    count: Option<u32>,
    /// The latest change of the count, if autoscaling has lowered it.
    step: Option<scheduler_core::model::ScaleStep>,
    is_moving: bool,
    /// Whether a replica of its service has saved files in a move, and no instance was launched since.
    is_undoing: bool,
    pub(super) text: Option<String>,
}

fn client(record: &Record) -> String {
    let by = record.principal.as_deref().or(record.origin.as_deref()).map(|it| format!(" by {it}"));
    by.into_iter().chain(reason_of(record).map(|it| format!(" (reason: {it:?})"))).collect()
}

/// Says why the host of a task was chosen, if these records launch it.
pub(crate) fn choice(task: &str, records: &[Record]) -> Option<String> {
    let grounds =
        records.iter().flat_map(|record| &record.events).find_map(|event| match event {
            Event::InstanceLaunched { instance, .. }
                if instance.tasks.iter().any(|own| *own.id == *task) =>
            {
                Some(&instance.grounds)
            }
            Event::AttemptLaunched { attempt, grounds, .. } if *attempt.task == *task => {
                Some(grounds)
            }
            _ => None,
        })?;
    let reasons: Vec<&str> = grounds.iter().map(|ground| ground.describe()).collect();
    (!reasons.is_empty()).then(|| reasons.join(", and "))
}

impl Motive {
    pub(super) fn follow(&mut self, task: &str, records: &[Record]) {
        for record in records {
            for event in &record.events {
                if self.text.is_none() {
                    self.text = self.read(task, record, event);
                }
            }
        }
    }

    fn read(&mut self, task: &str, record: &Record, event: &Event) -> Option<String> {
        match event {
            Event::DeploymentStarted { deployment, steps, .. }
                if steps.iter().flatten().any(|it| task.starts_with(&it.service.task_prefix())) =>
            {
                self.deployment = Some((deployment.to_string(), client(record)));
            }
            Event::ServiceDefined { service, scale: Scale::Count(count), .. }
                if task.starts_with(&service.task_prefix()) =>
            {
                (self.count, self.step) = (Some(*count), None);
            }
            Event::ServiceAutoscaled { service, step }
                if task.starts_with(&service.task_prefix()) =>
            {
                self.step = (step.to < step.from).then_some(*step);
            }
            Event::DeploymentEnded { deployment, .. }
                if self.deployment.as_ref().is_some_and(|it| it.0 == deployment.to_string()) =>
            {
                self.count = None;
            }
            Event::ReplicaChanged { service, replica, .. }
                if replica.is_rescued && task.starts_with(&service.task_prefix()) =>
            {
                self.is_undoing = true;
            }
            Event::InstanceLaunched { service, .. } if self.is_undoing => {
                self.is_undoing = !task.starts_with(&service.task_prefix());
            }
            Event::MoveStarted { instance, .. } | Event::MoveEnded { instance, .. }
                if task.contains(&instance.to_string()) =>
            {
                self.is_moving = matches!(event, Event::MoveStarted { .. });
            }
            Event::InstanceWithdrawn { instance, stopping, .. }
                if task.contains(&instance.to_string()) =>
            {
                return self.withdrawal(*stopping, record);
            }
            Event::RunStopped { job, run, outcome }
                if JobTask::parse(task).is_some_and(|it| (it.job, it.run) == (&**job, *run)) =>
            {
                let how = if *outcome == RunOutcome::Replaced { "replaced" } else { "stopped" };
                return Some(format!("its run was {how}{}", client(record)));
            }
            _ => {}
        }
        None
    }

    fn withdrawal(&self, stopping: Stopping, record: &Record) -> Option<String> {
        let Stopping { cause, evacuation, .. } = stopping;
        if let Some(step) = self.step.filter(|_| cause == StopCause::Surplus) {
            return Some(format!("its service scaled itself {step}"));
        }
        let deployed =
            self.deployment.as_ref().map_or_default(|(id, by)| format!("{by} in deployment {id}"));
        Some(match (cause, self.count) {
            (StopCause::Outdated, _) => format!("its service was updated{deployed}"),
            (StopCause::Removed, _) => format!("its service was deleted{deployed}"),
            (StopCause::Surplus, Some(count)) => {
                format!("its service was scaled to {count}{deployed}")
            }
            (StopCause::Surplus, None) => "its service had more instances than it requires".into(),
            (StopCause::Unhealthy, _) => "its health checks failed".into(),
            (StopCause::Evacuated, _) if self.is_undoing => {
                "its move was undone, because its predecessor saved files".into()
            }
            (StopCause::Evacuated, _) if self.is_moving => {
                "it was replaced on another host to restore the spread".into()
            }
            (StopCause::Evacuated, _) => match evacuation {
                Some(Evacuation::Drain(_)) => "its agent was drained".into(),
                Some(Evacuation::Maintenance) => "its agent was scheduled for maintenance".into(),
                Some(Evacuation::Shutdown) => "its host was shutting down".into(),
                None => "its agent was drained or scheduled for maintenance".into(),
            },
            (StopCause::Requested | StopCause::Wiped, _) => {
                format!("its instance was stopped{}", client(record))
            }
            (StopCause::TaskFailed, _) => "a task that it depends on ended".into(),
            (StopCause::Preempted, _) => return None,
        })
    }
}
