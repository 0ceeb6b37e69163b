//! Decides the commands about services.

use platform_state::backups::Command::{ExpireBackups, RecordVerification};
use platform_state::projects::Command::DeleteProject;
use platform_state::secrets::Command::StoreFile;
use statemachine::Time;

use super::adopt::adopt;
use super::change::{deploy, reverse};
use super::command::{Command, Contents, Decision, Rejection, Reply};
use super::stop::{find, release, stop};
use super::volumes::{assign, wipe};
use crate::event::{Event, apply};
use crate::model::{Deployment, Outcome, State, StopCause, Uuid};
use crate::volumes::restore::confirmation;

/// Decides a command without changing the state, so a dry run can use it too.
pub fn decide(
    state: &State,
    now: Time,
    seed: u64,
    command: &Command,
) -> Result<Decision, Rejection> {
    let running = |id: &Uuid| {
        state.deployments.get(id).ok_or_else(|| Rejection::NotFound(format!("deployment {id}")))
    };
    let events = match command {
        Command::Change(change) => return deploy(state, now, seed, change),
        // This predicts its deployment. The engine records the release itself.
        Command::StartRelease(proposal) => return deploy(state, now, seed, &proposal.change()),
        Command::StoreContents(contents) => stage(state, contents)?.1,
        // These depend on the cluster's state, so the engine decides them.
        Command::StartOperation(_)
        | Command::CancelOperation(_)
        | Command::FinishRetirement { .. } => Vec::new(),
        Command::RecordInventory { agent, inventory } => {
            vec![Event::InventoryRecorded { agent: *agent, inventory: inventory.clone().into() }]
        }
        Command::Adopt(adoption) => return adopt(state, now, seed, adoption),
        Command::Rollback(id) => {
            let decision = reverse(state, now, seed, running(id)?, true, Outcome::RolledBack)?;
            return Ok(super::releases::with_cancellations(state, decision));
        }
        Command::Cancel(id) => vec![cancellation(running(id)?)],
        Command::Promote(id) => promote(state, running(id)?)?,
        Command::Kill { instances, wipe } => {
            let wipes = *wipe || crate::planted("KillWipes");
            let cause = if wipes { StopCause::Wiped } else { StopCause::Requested };
            stop(state, now, instances, cause)?
        }
        Command::Release(instances) => release(state, now, instances),
        Command::Autoscale(decision) => super::autoscale::decide(state, decision)?,
        Command::Wipe(instances) => wipe(state, now, instances)?,
        Command::AssignVolumes { from, to, owner } => assign(state, (from, to), owner.as_ref())?,
        Command::AcceptVolumes(id) => super::volumes::accept(state, id)?,
        Command::ConfirmRestore => confirmation(state).into_iter().collect(),
        Command::SetPreemptible { role, priority } => {
            vec![Event::PreemptibilitySet { role: role.clone(), priority: *priority }]
        }
        Command::Platform(command) => return decide_platform(state, now, seed, command),
        Command::ResetBackoff(id) => {
            vec![Event::BackoffChanged { service: find(state, id)?.id.clone(), backoff: None }]
        }
    };
    Ok(Decision { events, reply: Reply::Done })
}

/// Decides a command of the platform, with the checks that need the services and jobs.
fn decide_platform(
    state: &State,
    now: Time,
    seed: u64,
    command: &platform_state::Command,
) -> Result<Decision, Rejection> {
    use platform_state::Command::{Backups, Images, Projects, Secrets};
    super::namespaces::check(state, command)?;
    super::routes::check_release(state, command)?;
    let platform = |command: &platform_state::Command| -> Result<Vec<Event>, Rejection> {
        Ok(state.platform.decide(now, command)?.into_iter().map(Event::Platform).collect())
    };
    let events = match command {
        Secrets(upload @ StoreFile { uploader, .. }) => {
            let stored = super::old_files::store(state, now, upload, uploader)?;
            stored.into_iter().map(Event::Platform).collect()
        }
        Secrets(command) => return super::secrets::decide(state, now, seed, command),
        Images(command) => super::pushed::decide(state, now, command)?,
        Projects(DeleteProject { project }) => super::purge::decide(state, now, project)?,
        Backups(RecordVerification { at, expired }) => {
            let expired = super::releases::spare_snapshots(state, *at, expired);
            platform(&RecordVerification { at: *at, expired }.into())?
        }
        Backups(ExpireBackups { numbers }) => {
            let numbers = super::releases::spare_snapshots(state, now, numbers);
            platform(&ExpireBackups { numbers }.into())?
        }
        other => platform(other)?,
    };
    Ok(Decision { events, reply: Reply::Done })
}

fn cancellation(deployment: &Deployment) -> Event {
    Event::DeploymentEnded { deployment: deployment.id, outcome: Outcome::Cancelled }
}

/// Returns the state that has the contents of a change, and the events that store them. Definitions are admitted against it.
pub fn stage(state: &State, contents: &Contents) -> Result<(State, Vec<Event>), Rejection> {
    let (mut staged, mut events) = (state.clone(), Vec::new());
    for command in &contents.commands {
        for event in decide(&staged, contents.at, 0, &Command::Platform(command.clone()))?.events {
            apply(&mut staged, contents.at, &event);
            events.push(event);
        }
    }
    Ok((staged, events))
}

fn promote(state: &State, deployment: &Deployment) -> Result<Vec<Event>, Rejection> {
    let services = deployment.pending.iter().filter_map(|id| state.service(id));
    let events: Vec<Event> = services
        .filter(|it| it.current.spec.update.canaries > 0)
        .filter(|it| it.rollout.is_some_and(|rollout| !rollout.is_promoted))
        .filter(|it| it.active_rollout().is_some())
        .map(|it| Event::CanariesPromoted { deployment: deployment.id, service: it.id.clone() })
        .collect();
    if events.is_empty() {
        let cause = format!("deployment {} has no canaries to promote", deployment.id);
        return Err(Rejection::Conflict(cause));
    }
    Ok(events)
}
