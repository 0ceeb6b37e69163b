//! Follows deployments, and prints their progress and the output of their failed tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use platform_state::conditions::Code;
use routes::types::{
    Deployment, DeploymentProgress, DeploymentState, Failure, ServiceState, ServiceSummary,
};

use super::delays::Delays;
use crate::client::{Leader, ServiceError};
use crate::exit;
use crate::plain::plain;
use crate::say::say;
use crate::verbs::logs::{FailedTask, TaskOutput};

/// How long the masters may be unreachable while a deployment is followed.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The number of lines that are printed of each stream of a failed task.
const OUTPUT_LINES: u64 = 20;
/// The number of services whose failed task is printed while their deployment runs.
const OUTPUTS_MAX: usize = 5;
/// The agent of a failed task may be dead, or only overloaded.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer that agent may take if its task has failed the deployment.
const OUTPUT_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

const HIDDEN: &str =
    "the change was accepted; its services are now removed, or the ACLs do not let you view them";

/// The flags of every command that waits for a deployment.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitFlags {
    /// Print the deployment's id and exit, instead of waiting for it
    #[arg(long, short)]
    detach: bool,

    /// Exit with 1, and leave the deployment running, once its instances have failed or found no agent for this long
    #[arg(long, value_name = "DURATION", default_value = "10mins", value_parser = protocol::duration_text::parse)]
    timeout: Duration,

    #[arg(skip)]
    is_for_project: bool,
}

/// Why a deployment is no longer followed.
enum End {
    Ended(Box<Deployment>),
    AwaitsPromotion,
    TimedOut,
    /// The ACLs hide the deployment, as they do once its services are removed.
    Hidden,
}

impl WaitFlags {
    pub(crate) fn for_project(timeout: Duration) -> Self {
        Self { detach: false, timeout, is_for_project: true }
    }

    pub(crate) fn timeout(self) -> Duration {
        self.timeout
    }

    pub(crate) async fn follow_all(
        self,
        leader: &Leader,
        deployments: &[String],
    ) -> anyhow::Result<ExitCode> {
        let leader = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
        let mut code = ExitCode::SUCCESS;
        for id in deployments {
            if self.detach {
                writeln!(io::stdout(), "{}", plain(id))?;
                continue;
            }
            match self.follow(&leader, id).await? {
                End::AwaitsPromotion => {}
                End::Hidden => say(HIDDEN),
                End::Ended(it) if it.state == DeploymentState::Succeeded => {}
                End::Ended(it) => {
                    code = exit::FAILED.into();
                    if let Some(rollback) =
                        it.successor.as_ref().filter(|_| it.state == DeploymentState::Failed)
                    {
                        say("rolling back");
                        self.follow(&leader, rollback).await?;
                    }
                }
                End::TimedOut => code = exit::FAILED.into(),
            }
        }
        Ok(code)
    }

    async fn follow(self, leader: &Leader, id: &str) -> anyhow::Result<End> {
        let (mut shown, mut printed) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
        let (mut stuck_since, mut best, mut explained) = (None::<Instant>, (0, 0), BTreeSet::new());
        let (mut delays, mut watch) = (Delays::default(), leader.watch(routes::DEPLOYMENT.at(id)));
        loop {
            let remaining = stuck_since
                .map_or(Duration::MAX, |since| self.timeout.saturating_sub(since.elapsed()));
            let DeploymentProgress { deployment, pending, warnings } =
                match watch.next_within(remaining.min(delays.remaining())).await {
                    Err(error) if ServiceError::is_not_found(&error) => return Ok(End::Hidden),
                    progress => progress?,
                };
            if deployment.state != DeploymentState::Running {
                for warning in &warnings {
                    say(&format!("warning: {warning}"));
                }
                conclude(leader, &deployment, &printed).await;
                return Ok(End::Ended(Box::new(deployment)));
            }
            let pending: Vec<_> = pending.into_iter().filter(|it| !it.queued).collect();
            for service in &pending {
                let line = progress(service, &deployment);
                // A crash loop passes through the same states again and again.
                if shown.entry(service.id.clone()).or_default().insert(line.clone()) {
                    say(&line);
                }
                if service.unhealthy > 0
                    && explained.len() < OUTPUTS_MAX
                    && explained.insert(service.id.clone())
                {
                    print_failed_check(leader, &service.id).await;
                }
                let has_failed = failure(service, &deployment).is_some();
                if has_failed && printed.len() < OUTPUTS_MAX && !printed.contains_key(&service.id) {
                    let was_read = print_output(leader, &service.id, &deployment).await;
                    printed.insert(service.id.clone(), was_read);
                }
            }
            if let Some(cause) = delays.explain(leader, &pending).await {
                say(&format!("deployment {id} cannot continue, and keeps waiting: {cause}"));
                return Ok(End::TimedOut);
            }
            let is_paused = |it: &ServiceSummary| {
                it.state == ServiceState::Canary && it.waiting + it.staged == 0
            };
            if let Some(ServiceSummary { id, .. }) =
                pending.first().filter(|_| pending.iter().all(is_paused))
            {
                say(&format!(
                    "continue with `mesolith service promote {id}`, or undo with `mesolith service rollback {id}`"
                ));
                return Ok(End::AwaitsPromotion);
            }
            // The services that are no longer pending have finished.
            let updated = pending.iter().map(|it| it.updated).sum::<usize>();
            let reached = (shown.len().saturating_sub(pending.len()), updated);
            let is_stuck = |it: &ServiceSummary| {
                let is_held = self.is_for_project && it.stopping > 0 && it.reason.is_some();
                is_held || it.waiting + it.unhealthy > 0 || failure(it, &deployment).is_some()
            };
            let is_blocked = !pending.is_empty() && pending.iter().all(awaits_turn);
            let is_waiting = pending.iter().any(is_stuck) || is_blocked;
            if reached > best || !is_waiting {
                (stuck_since, best) = (is_waiting.then(Instant::now), best.max(reached));
            } else if stuck_since.get_or_insert_with(Instant::now).elapsed() >= self.timeout {
                let waiting = pending.first().filter(|_| is_blocked);
                say(&describe_timeout(id, waiting, self.is_for_project));
                return Ok(End::TimedOut);
            }
        }
    }
}

/// Says why a deployment is no longer followed. `waiting` is a service that waits for its member set.
fn describe_timeout(id: &str, waiting: Option<&ServiceSummary>, is_for_project: bool) -> String {
    if let Some(ServiceSummary { id: service, reason: Some(reason), .. }) = waiting {
        return format!("deployment {id} continues once {service} may stop: {reason}");
    }
    let verb = if is_for_project { "compose" } else { "service" };
    format!(
        "deployment {id} makes no progress, and keeps running; undo it with `mesolith {verb} rollback`"
    )
}

/// Returns whether a service waits for its member set. If all do, no member is starting.
fn awaits_turn(service: &ServiceSummary) -> bool {
    service.reason_code.as_deref() == Some(Code::MEMBER_SET.name)
}

/// Prints the outcome of a deployment, after the output of the task that failed it unless `printed` says that it was read.
async fn conclude(leader: &Leader, deployment: &Deployment, printed: &BTreeMap<String, bool>) {
    let culprit = deployment.failed_service.as_ref();
    if let Some(service) = culprit.filter(|service| printed.get(*service) != Some(&true)) {
        print_output(leader, service, deployment).await;
    }
    let cause = deployment.cause.as_ref().map_or_default(|it| format!(": {it}"));
    say(&if deployment.actions.is_empty() {
        "no changes".into()
    } else {
        format!("deployment {} {}{cause}", deployment.id, deployment.state)
    });
}

/// Returns the last failure of a service, if it is of the version that is deployed.
fn failure<'a>(service: &'a ServiceSummary, deployment: &Deployment) -> Option<&'a Failure> {
    service.last_failure.as_ref().filter(|it| it.version == deployment.version)
}

/// Prints why a health check of a service fails, if it still does.
async fn print_failed_check(leader: &Leader, id: &str) {
    let service = leader.call(routes::SERVICE.at(id)).await;
    let mut tasks = service.into_iter().flat_map(|it| it.instances).flat_map(|it| it.tasks);
    if let Some(cause) = tasks.find_map(|it| it.cause) {
        say(&format!("{id}: {cause}"));
    }
}

/// Returns a service's failed task, if it can have output.
async fn failed_task(
    leader: &Leader,
    id: &str,
    deployment: &Deployment,
    retry_timeout: Duration,
) -> anyhow::Result<Option<FailedTask>> {
    let service = match leader.call(routes::SERVICE.at(id)).await {
        // The rollback of a rename has removed the service.
        Err(error) if ServiceError::is_not_found(&error) => {
            return FailedTask::last_of(leader, id, retry_timeout).await;
        }
        service => service?,
    };
    // A deployment that repeats an unfinished definition takes over its instances, which keep their version.
    let stable = service.versions.iter().find(|version| version.stable);
    let inherited = service.summary.last_failure.as_ref().filter(|failure| {
        failure.timestamp >= deployment.version
            && stable.is_none_or(|stable| failure.version > stable.version)
    });
    // A task that the master rejected has no sandbox.
    let failure = failure(&service.summary, deployment).or(inherited);
    Ok(failure.filter(|failure| failure.state != "TASK_ERROR").map(|failure| FailedTask {
        framework: service.framework_id.clone().unwrap_or_default(),
        id: failure.task_id.clone(),
        host: failure.host.clone(),
    }))
}

/// Prints the end of the output of a service's failed task, and returns whether it was read. An error does not change the
/// deployment's result.
async fn print_output(leader: &Leader, id: &str, deployment: &Deployment) -> bool {
    let has_ended = deployment.state != DeploymentState::Running;
    let retry_timeout = if has_ended { OUTPUT_RETRY_TIMEOUT } else { Duration::ZERO };
    let print = async {
        match failed_task(leader, id, deployment, retry_timeout).await? {
            Some(task) => TaskOutput::print_end(leader, task, OUTPUT_LINES, retry_timeout).await,
            None => anyhow::Ok(false),
        }
    };
    let result = tokio::time::timeout(OUTPUT_TIMEOUT + retry_timeout, Box::pin(print)).await;
    result.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(|error| {
        say(&format!(
            "cannot read the output of the failed task of {id}: {error:#}; try `mesolith service logs {id}`"
        ));
        false
    })
}

fn progress(service: &ServiceSummary, deployment: &Deployment) -> String {
    let (id, desired) = (&service.id, service.desired);
    let mut line = if service.state == ServiceState::Removing {
        format!("{id}: removing")
    } else if service.step {
        format!("{id}: {}/{desired} completed, {} running", service.completed, service.running)
    } else {
        format!("{id}: {} of {desired} deployed", service.updated)
    };
    // Old instances serve, and so do new ones that have not been ready for long enough.
    let serving = if service.serving > service.updated { service.serving } else { 0 };
    let counts = [
        (if service.step { 0 } else { service.completed }, "exited"),
        (if service.state == ServiceState::Removing { 0 } else { serving }, "serving meanwhile"),
        (service.staged, "starting"),
        (service.unhealthy, "unhealthy"),
        (service.stopping, "stopping"),
        (service.waiting, "waiting"),
    ];
    for (count, state) in counts.into_iter().filter(|(count, _)| *count > 0) {
        let _ = write!(line, ", {count} {state}");
    }
    // The remaining delay would print a line per poll.
    if let Some(reason) = &service.reason
        && service.reason_code.as_deref() != Some(Code::BACKOFF.name)
    {
        let _ = write!(line, "; {reason}");
    }
    if let Some(failure) = failure(service, deployment) {
        let _ = write!(line, "; last failure: {}", failure.message);
    }
    line
}
