//! Takes each move and restore through its phases, and releases the copies that they leave behind.

use std::collections::BTreeMap;

use backup::orders::{self, Order, Status};
use backup::restic::{Snapshot, sha256};
use platform_state::backups::{Command, Phase, Source, Transfer};
use scheduler_core::volumes::transfers::{blocker, choose_target, former_copies, running_job};
use statemachine::{AgentId, Connection, Time};

use super::round::{Round, UNCONFIRMED, volume_of};
use super::settings;
use crate::sessions::token;

/// How long a transfer waits for an agent before it fails, so that its services run again.
const ABSENCE_MAX_MS: u64 = 30_000;

/// Since when each transfer has waited for an agent.
#[derive(Default)]
pub(super) struct Absences(BTreeMap<u64, Time>);

/// What a transfer does in one round.
enum Step {
    Wait(String),
    Enter(Phase),
}

pub(super) fn advance(round: &mut Round<'_>, absences: &mut Absences) {
    let earlier = std::mem::take(&mut absences.0);
    let mut has_chosen = false;
    for (number, transfer) in round.state.active() {
        let arrival = format!("{number}-{}", transfer.at.0);
        let step = match transfer.phase {
            // Each choice must see the previous one.
            Phase::Waiting if has_chosen => continue,
            Phase::Waiting => choose_target(
                &round.snapshot.machines.scheduler,
                round.snapshot.view(),
                &round.units,
                transfer,
            )
            .inspect(|_| has_chosen = true)
            .map_or_else(Step::Wait, |it| Step::Enter(Phase::Copying(it))),
            Phase::Copying(target) | Phase::Stopping(target) => {
                match copy(round, (transfer, arrival), target) {
                    Step::Wait(progress) if progress == UNCONFIRMED => {
                        let since = *absences
                            .0
                            .entry(number)
                            .or_insert(earlier.get(&number).copied().unwrap_or(round.now));
                        if round.now.since_ms(since) > ABSENCE_MAX_MS {
                            failure("an agent does not respond, or needs an upgrade")
                        } else {
                            Step::Wait(progress)
                        }
                    }
                    step => step,
                }
            }
            Phase::Installing(target) => install(round, (transfer, arrival), target),
            Phase::Done(_) | Phase::Failed(_) => continue,
        };
        match step {
            Step::Wait(progress) => drop(round.progress.insert(number.to_string(), progress)),
            Step::Enter(phase) => round.commands.push(Command::AdvanceTransfer { number, phase }),
        }
    }
}

fn failure(cause: &str) -> Step {
    Step::Enter(Phase::Failed(cause.into()))
}

fn volumes(transfer: &Transfer) -> Vec<orders::Volume> {
    transfer.volumes.iter().filter_map(|(it, _)| volume_of(&it.resource)).collect()
}

fn copy(round: &mut Round<'_>, (transfer, arrival): (&Transfer, String), target: AgentId) -> Step {
    let (scheduler, cluster) =
        (&round.snapshot.machines.scheduler, &round.snapshot.machines.cluster.state);
    let is_stopping = transfer.phase == Phase::Stopping(target);
    // A job is not interrupted, and the services keep running while it is awaited.
    let user = if is_stopping {
        blocker(scheduler, cluster, transfer)
    } else {
        running_job(scheduler, cluster, transfer)
    };
    let status = match &transfer.source {
        Source::Agent(source) => {
            fetch(round, (transfer, arrival), (*source, target), is_stopping && user.is_none())
        }
        Source::Backup { snapshot, bytes, .. } => {
            match settings::repositories(round.master, round.state) {
                Ok(repositories) => {
                    let volumes = volumes(transfer)
                        .into_iter()
                        .zip(transfer.volumes.iter().map(|it| it.1.to_string()))
                        .collect();
                    let (name, snapshot) = (
                        format!("restore-{arrival}"),
                        Snapshot { id: snapshot.to_string(), bytes: *bytes, delay_ms: 0 },
                    );
                    let mut repository = repositories.volumes;
                    repository.is_read_only = true;
                    round.order(
                        target,
                        name,
                        Order::Restore { arrival, volumes, snapshot, repository },
                    )
                }
                Err(cause) => Status::Failed(cause),
            }
        }
    };
    match (status, user) {
        (Status::Failed(cause), _) => failure(&cause),
        (Status::Running(progress), _) => Step::Wait(progress),
        (Status::Done(_), Some(user)) => Step::Wait(format!("waiting for {user} to stop")),
        (Status::Done(_), None) => Step::Enter(if is_stopping {
            Phase::Installing(target)
        } else {
            Phase::Stopping(target)
        }),
    }
}

fn fetch(
    round: &mut Round<'_>,
    (transfer, arrival): (&Transfer, String),
    (source, target): (AgentId, AgentId),
    is_final: bool,
) -> Status {
    let Some((Connection::Connected(session), description)) =
        round.connected(source).map(|it| (it.connection, &it.description))
    else {
        return Status::Running(UNCONFIRMED.into());
    };
    // A new session of the source has another ticket, and so starts other orders.
    let ticket = sha256(&format!("{} {arrival}", token::of(session)));
    let name = |kind: &str| format!("{kind}-{arrival}-{}", session.0);
    match round.order(
        source,
        name("serve"),
        Order::Serve { volumes: volumes(transfer), ticket: ticket.clone() },
    ) {
        Status::Done(_) => {
            let (address, hostname) =
                (description.address.to_string(), description.hostname.to_string());
            let source =
                orders::Source { address, hostname, uses_tls: description.speaks_tls, ticket };
            let name = name(if is_final { "finish" } else { "fetch" });
            round.order(
                target,
                name,
                Order::Fetch { arrival, volumes: volumes(transfer), source, is_final },
            )
        }
        other => other,
    }
}

/// The target owns the volumes, so this never gives up while it may return: the services would start without their data.
fn install(
    round: &mut Round<'_>,
    (transfer, arrival): (&Transfer, String),
    target: AgentId,
) -> Step {
    if round.snapshot.machines.cluster.state.gone_agents.contains_key(&target) {
        return failure("its agent was marked gone");
    }
    match round.order(
        target,
        format!("install-{arrival}"),
        Order::Install { arrival, volumes: volumes(transfer) },
    ) {
        Status::Done(_) => Step::Enter(Phase::Done(target)),
        Status::Running(progress) | Status::Failed(progress) => Step::Wait(progress),
    }
}

pub(super) fn release_former_copies(round: &mut Round<'_>) {
    let machines = &round.snapshot.machines;
    let latest = round.state.transfers.get_max().map_or(0, |it| it.0);
    for ((agent, labels), resources) in former_copies(&machines.scheduler, &machines.cluster.state)
    {
        let volumes: Vec<_> = resources.iter().filter_map(volume_of).collect();
        let name = format!("retire-{latest}-{}", volumes.first().map_or("", |it| &it.id));
        if matches!(round.order(agent, name, Order::Retire { volumes }), Status::Done(_)) {
            round.commands.push(Command::ReleaseFormerCopy { agent, labels: labels.to_vec() });
        }
    }
}
