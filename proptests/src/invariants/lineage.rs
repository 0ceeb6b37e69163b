//! A run executes the definition that it was created with, rounds never mix, and no notification is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::webhooks::Event as Webhooks;
use prost::Message;
use protocol::v1;
use scheduler_core::model::{Attempt, Input, Job, JobName, Outcome, Round, RunCause, RunOutcome};
use scheduler_core::template::Command;
use scheduler_core::{Event, State};
use statemachine::Time;

use super::{Violation, require};

/// What the committed events say about runs. It does not read the state's own records of definitions and rounds.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    /// The command of each run when it was created, by job, number and due time.
    commands: BTreeMap<(JobName, u64, Time), Command>,
    /// The rounds in which each job has succeeded.
    successes: BTreeMap<JobName, Vec<Arc<Round>>>,
    /// The event whose notification must be the next event.
    unreported: Option<String>,
    /// The notifications that the receiver has accepted, by time and number.
    pub(super) received: BTreeSet<(Time, u64)>,
}

impl Lineage {
    /// Checks an event against the scheduler's state before it, and the cluster's state after its entry.
    pub(super) fn event(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        event: &Event,
    ) -> Result<(), Violation> {
        let reported = self.notifications(state, event);
        let Some(job) = event.job().and_then(|it| state.jobs.get(it)) else { return reported };
        let finding = match event {
            Event::RunCreated { run, cause, due, input: Some(input), .. } => {
                self.created(job, (*run, *cause, *due), input)
            }
            Event::AttemptLaunched { run, attempt, .. } => {
                self.launched((state, cluster), job, *run, attempt)
            }
            Event::RunEnded { run, outcome: RunOutcome::Succeeded, .. } => {
                let round = job.active.get(run).and_then(|it| it.round().cloned());
                self.successes.entry(job.name.clone()).or_default().extend(round);
                Ok(())
            }
            _ => Ok(()),
        };
        reported.and(finding)
    }

    fn created(
        &mut self,
        job: &Job,
        (run, cause, due): (u64, RunCause, Time),
        input: &Input,
    ) -> Result<(), Violation> {
        let command = match input.repeats.filter(|_| input.keeps_definition) {
            Some(earlier) => self.commands.get(&(job.name.clone(), earlier, due)),
            None => job.spec.task.template.containers.first().map(|it| &it.command),
        };
        if let Some(command) = command.cloned() {
            self.commands.insert((job.name.clone(), run, due), command);
        }
        let is_within = |round: &Arc<Round>| {
            let mut roots = round.roots.iter();
            roots.all(|(root, number)| input.round.roots.get(root) == Some(number))
        };
        let has_succeeded =
            |it: &&JobName| self.successes.get(*it).is_some_and(|it| it.iter().any(is_within));
        let missing = job.spec.parents().iter().find(|it| !has_succeeded(it));
        require(cause != RunCause::Parents || missing.is_none(), "rounds never mix", || {
            format!(
                "{} runs in round {}, in which {missing:?} has not succeeded",
                job.name,
                input.round.label()
            )
        })
    }

    fn launched(
        &self,
        (state, cluster): (&State, &statemachine::State),
        job: &Job,
        run: u64,
        attempt: &Attempt,
    ) -> Result<(), Violation> {
        let due = job.active.get(&run).map_or_default(|it| it.due);
        let expected = self.commands.get(&(job.name.clone(), run, due));
        let (Some(Command::Shell(expected)), Some(task)) =
            (expected, state.task(cluster, &attempt.task))
        else {
            return Ok(());
        };
        let launched =
            v1::TaskInfo::decode(&task.payload[..]).unwrap_or_default().command.unwrap_or_default();
        require(
            launched.value().starts_with(expected.as_str()),
            "a run executes the definition that it was created with",
            || format!("{} runs `{}` instead of `{expected}`", attempt.task, launched.value()),
        )
    }

    /// The simulation's only webhook receives everything.
    fn notifications(&mut self, state: &State, event: &Event) -> Result<(), Violation> {
        const DELIVERED: &str = "every notification is delivered";
        let (webhooks, earlier) = (&state.platform.webhooks.webhooks, self.unreported.take());
        match event {
            Event::Platform(platform_state::Event::Webhooks(Webhooks::NotificationQueued {
                ..
            })) => return Ok(()),
            Event::Platform(platform_state::Event::Webhooks(
                Webhooks::NotificationsDelivered { webhook, numbers },
            )) => {
                let pending =
                    numbers.iter().filter_map(|it| webhooks.get(webhook)?.pending.get(it));
                let lost =
                    pending.map(|it| (it.at, it.number)).find(|it| !self.received.contains(it));
                require(lost.is_none(), DELIVERED, || {
                    format!("{lost:?} was confirmed, but not sent")
                })?;
            }
            Event::RunEnded { outcome: RunOutcome::Failed, .. }
            | Event::SlotsSkipped { .. }
            | Event::Platform(platform_state::Event::Webhooks(
                Webhooks::OutageBegan { .. } | Webhooks::OutageEnded { .. },
            ))
            | Event::DeploymentEnded { outcome: Outcome::Failed { .. }, .. }
                if !webhooks.is_empty() =>
            {
                self.unreported = Some(format!("{event:?}"));
            }
            _ => {}
        }
        require(earlier.is_none(), DELIVERED, || format!("nothing was queued for {earlier:?}"))
    }
}
