//! Turns the steps of moves and restores into the orders that agents receive.

use backup::orders::{self, Order, Status};
use backup::restic::Snapshot;
use platform_state::backups::{Source, Transfer};
use scheduler_core::volumes::driver::{Agents, Driver, Progress, UNCONFIRMED, Work};
use statemachine::resources::Resource;
use statemachine::{AgentId, Connection};

use super::round::{Round, volume_of};
use super::settings;
use crate::sessions::token;

pub(super) fn advance(round: &mut Round<'_>, driver: &mut Driver) {
    let (snapshot, units) = (round.snapshot, round.units.clone());
    let outcome = driver.advance((&snapshot.machines.scheduler, snapshot.view()), &units, round);
    round.commands.extend(outcome.commands);
    round
        .progress
        .extend(outcome.progress.into_iter().map(|(number, it)| (number.to_string(), it)));
}

impl Agents for Round<'_> {
    fn work(
        &mut self,
        target: AgentId,
        (number, transfer): (u64, &Transfer),
        work: Work,
    ) -> Progress {
        let arrival = format!("{number}-{}", transfer.at.0);
        progress(match &transfer.source {
            _ if work == Work::Install => self.order(
                target,
                format!("install-{arrival}"),
                Order::Install { arrival, volumes: volumes(transfer) },
            ),
            Source::Agent(source) => {
                fetch(self, (transfer, arrival), (*source, target), work == Work::Finish)
            }
            Source::Backup { snapshot, bytes, .. } => {
                let mut repository = match settings::repositories(self.master, self.state) {
                    Ok(repositories) => repositories.volumes,
                    Err(cause) => return Progress::Failed(cause),
                };
                repository.is_read_only = true;
                let saved = transfer.volumes.iter().map(|it| it.1.to_string());
                let volumes = volumes(transfer).into_iter().zip(saved).collect();
                let snapshot = Snapshot { id: snapshot.to_string(), bytes: *bytes, delay_ms: 0 };
                self.order(
                    target,
                    format!("restore-{arrival}"),
                    Order::Restore { arrival, volumes, snapshot, repository },
                )
            }
        })
    }

    fn retire(&mut self, agent: AgentId, volumes: &[Resource], may_be_newer: bool) -> Progress {
        let latest = self.state.transfers.get_max().map_or(0, |it| it.0);
        let volumes: Vec<_> = volumes.iter().filter_map(volume_of).collect();
        let name = format!("retire-{latest}-{}", volumes.first().map_or("", |it| &it.id));
        progress(self.order(agent, name, Order::Retire { volumes, may_be_newer }))
    }
}

fn progress(status: Status) -> Progress {
    match status {
        Status::Running(text) if text == UNCONFIRMED => Progress::Unconfirmed,
        Status::Running(text) => Progress::Running(text),
        Status::Done(_) => Progress::Done,
        Status::Failed(cause) => Progress::Failed(cause),
    }
}

fn volumes(transfer: &Transfer) -> Vec<orders::Volume> {
    transfer.volumes.iter().filter_map(|(it, _)| volume_of(&it.resource)).collect()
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
    let ticket = pki::fingerprint(format!("{} {arrival}", token::of(session)).as_bytes());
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
