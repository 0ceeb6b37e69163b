//! Takes a drain through its moves, and then waits until the agent is empty.
//!
//! The agent stays active during the moves, so that a service which crashes can restart on its volumes.

mod late_data;
mod plan;
mod removal;
mod tasks;

use std::sync::Arc;

use platform_state::backups::{self, Phase, Source, Transfer};
use statemachine::agent::{Deactivate, DrainAgent, DrainWithConsent, Reactivate};

use self::plan::{Forecast, forecast, transfer_of};
pub use self::tasks::{consent_wait, draining_waits};
use super::driver::{Action, Context, Driver, Move};
use super::host::images;
use super::host::inspection::{Inspection, Progress};
use super::request::{Admitted, Earlier};
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::operations::{Drain, DrainStage, Effect, Target, Verdict, Work};
use crate::model::{Path, Service, State};
use crate::services::{Rejection, evacuation, is_serving, status};
use crate::volumes::units::units;

/// How long the services of a moved volume may take to serve again.
const RECOVERY_TIMEOUT_MS: u64 = 600_000;

fn is_complete(state: &State, view: View<'_>, service: &Service) -> bool {
    let status = status(state, view, service);
    status.serving + status.completed >= status.desired
}

fn transfer_wait((number, transfer): (u64, &Arc<Transfer>)) -> Wait {
    let volumes = transfer.volumes.iter().map(|(volume, _)| volume.describe()).collect();
    Wait::Transfer { number, volumes, phase: transfer.phase.name() }
}

fn recovery_wait(Context { state, view, .. }: Context<'_>, service: &Service) -> Wait {
    Wait::Recovery {
        service: service.id.clone(),
        reason: status(state, view, service).wait(state, view),
    }
}

impl Drain {
    fn command(&self) -> DrainAgent {
        let (max_grace_ns, mark_gone) = (self.options.max_grace_ns, self.options.mark_gone);
        DrainAgent { agent: self.agent, max_grace_ns, mark_gone }
    }

    fn to(&self, stage: DrainStage, actions: Vec<Action>) -> Move {
        Move::to(Work::Drain(Self { stage, inspections: 0, ..self.clone() }), actions)
    }

    fn inspection(&self) -> Inspection<'_> {
        // A drain that may stop services does not wait for them. A container with files then stays on the host.
        let agents = std::slice::from_ref(&self.agent);
        let agents = if self.options.stops_services { &agents[..0] } else { agents };
        Inspection { agents, discarded: &self.discarded, requests: self.inspections }
    }

    /// Returns the wait for the pushed images of an agent that is to be marked gone. It precedes everything else.
    fn image_wait(&self, context: Context<'_>) -> Result<Option<Wait>, String> {
        let agent = context.view.cluster.agents.get(&self.agent);
        let agent = agent.filter(|_| self.options.mark_gone && self.stage == DrainStage::Starting);
        agent.map_or(Ok(None), |agent| images::wait(agent, images::copies(context, agent)))
    }

    /// Iterates over the services that served at the start, and lack instances now.
    fn recovering<'a>(&'a self, context: Context<'a>) -> impl Iterator<Item = &'a Arc<Service>> {
        let services = self.serving.iter().filter_map(move |id| context.state.service(id));
        services.filter(move |service| !is_complete(context.state, context.view, service))
    }

    /// Returns a move or restore of the agent's volumes that something else has started.
    fn other_transfer<'a>(&self, context: Context<'a>) -> Option<(u64, &'a Arc<Transfer>)> {
        let all = units(context.state, context.view.cluster);
        let mut own = all.iter().filter(|unit| unit.agent() == Some(self.agent));
        own.find_map(|unit| transfer_of(context.state, unit))
            .filter(|_| !self.options.stops_services)
    }

    /// Starts the next move, or else drains the agent. It does nothing that the plan has not announced.
    fn proceed(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        if self.other_transfer(context).is_some()
            || self.image_wait(context).map_err(Rejection::Conflict)?.is_some()
        {
            return Ok(None);
        }
        match self.inspection().progress(context) {
            Progress::Request(actions) => {
                let work = Self { inspections: self.inspections + 1, ..self.clone() };
                return Ok(Some(Move::to(Work::Drain(work), actions)));
            }
            Progress::Pending => return Ok(None),
            Progress::Passed => {}
        }
        let Forecast { plan, moves, .. } =
            forecast(self, context.state, context.view).map_err(Rejection::Conflict)?;
        let announced = &context.operation.plan;
        if let Some(effect) = plan.disruptive().find(|effect| !announced.announces(effect)) {
            return Err(Rejection::Conflict(format!(
                "the host has changed, and its plan did not say that {effect}; repeat the command"
            )));
        }
        let Some(transfer) = moves.into_iter().next() else {
            let command =
                DrainAgent { mark_gone: self.delegates_removal(context), ..self.command() };
            return Ok(Some(
                self.to(DrainStage::Draining, vec![Action::cluster(DrainWithConsent(command))]),
            ));
        };
        let (numbers, action) = context.start_transfers(vec![transfer])?;
        Ok(numbers.first().map(|number| self.to(DrainStage::Moving(*number), vec![action])))
    }

    /// Stops the instances that the plan gives up. A maximum grace period does that by itself, after its time.
    fn stop_unplaceable(&self, context: Context<'_>) -> Option<Move> {
        let Context { state, view, operation, .. } = context;
        if !self.options.stops_services || self.options.max_grace_ns.is_some() {
            return None;
        }
        let serves_elsewhere = |service: &&Arc<Service>| {
            let mut others = service.instances.values().filter(|it| it.agent != self.agent);
            others.any(|instance| is_serving(state, view.cluster, instance))
        };
        let given_up = operation.plan.effects.iter().filter_map(|effect| match effect {
            Effect::Offline(id) => state.service(id),
            Effect::Reduced(id) => state.service(id).filter(serves_elsewhere),
            _ => None,
        });
        let mut actions = Vec::new();
        // The plan of a member stops it, when its set allows that.
        for service in given_up.filter(|service| !crate::members::belongs(state, service)) {
            let own = service.instances.values().filter(|instance| {
                instance.agent == self.agent
                    && instance.stopping.is_none()
                    && !instance.is_stopped()
            });
            let events = own.map(|it| evacuation(view, service, it));
            actions.extend(events.map(|event| Action::Record(Box::new(event))));
        }
        (!actions.is_empty()).then(|| self.to(self.stage, actions))
    }

    /// Cancels the running move, unless its target already owns the volumes.
    fn cancel_move(&self, state: &State) -> Option<Action> {
        let DrainStage::Moving(number) = self.stage else { return None };
        let phase = &state.platform.backups.transfers.get(&number)?.phase;
        (phase.is_active() && !matches!(phase, Phase::Installing(_)))
            .then(|| Action::platform(backups::Command::CancelTransfer { number }))
    }
}

impl Driver for Drain {
    fn kind(&self) -> &'static str {
        "drain"
    }

    fn stage(&self) -> &'static str {
        match self.stage {
            DrainStage::Starting | DrainStage::Recovering if self.inspections > 0 => "inspecting",
            DrainStage::Starting => "starting",
            DrainStage::Moving(_) => "moving",
            DrainStage::Recovering => "recovering",
            DrainStage::Draining => "draining",
        }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        let agent = self.command().check(view.cluster);
        let agent = agent.map_err(|cause| Rejection::Conflict(cause.to_string()))?;
        let target = Target::Agent { id: agent.id, hostname: agent.description.hostname.clone() };
        let running = state.operations.drain_of(self.agent);
        let is_same =
            |drain: &Self| (drain.options, &drain.discarded) == (self.options, &self.discarded);
        if let Some((operation, _)) = running.filter(|(_, drain)| is_same(drain)) {
            let (plan, work) = ((*operation.plan).clone(), operation.work.clone());
            return Ok(Admitted { target, plan, work, earlier: Earlier::Joined(operation.number) });
        }
        let Forecast { plan, moves, mut users } =
            forecast(self, state, view).map_err(Rejection::Conflict)?;
        // Two drains could move volumes to each other's host.
        let moving = state.operations.running.values().find(|other| {
            matches!(&other.work, Work::Drain(drain)
                if drain.agent != self.agent && drain.stage != DrainStage::Draining)
        });
        if let Some(other) = moving.filter(|_| !moves.is_empty()) {
            return Err(Rejection::Conflict(format!(
                "operation {} is moving the volumes of {}; wait for it, or cancel it",
                other.number, other.target
            )));
        }
        let serves = |id: &Path| state.service(id).is_some_and(|it| is_complete(state, view, it));
        users.retain(serves);
        let was_deactivated = agent.deactivated && agent.drain.is_none();
        let mut work = Self { was_deactivated, serving: users, ..self.clone() };
        let mut earlier = Earlier::Unaffected;
        if let Some((operation, drain)) = running {
            work.was_deactivated = drain.was_deactivated;
            // It takes over the running move, so that its cancellation ends that.
            if matches!(drain.stage, DrainStage::Moving(_)) && !self.options.stops_services {
                work.stage = drain.stage;
            }
            work.serving
                .extend(drain.serving.iter().filter(|_| !self.options.stops_services).cloned());
            let actions = drain.cancel_move(state).filter(|_| self.options.stops_services);
            earlier = Earlier::Superseded(vec![operation.number], Vec::from_iter(actions));
        }
        Ok(Admitted { target, plan, work: Work::Drain(work), earlier })
    }

    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        let Context { state, view, operation, .. } = context;
        let Some(agent) = view.cluster.agents.get(&self.agent) else {
            return if self.stage == DrainStage::Draining && self.options.mark_gone {
                Ok(Some(Move::end(Verdict::Succeeded)))
            } else {
                Err(Rejection::Conflict("the agent was removed".into()))
            };
        };
        match self.stage {
            // A service that does not start on its new host ends the drain, before more services move.
            DrainStage::Starting | DrainStage::Recovering => {
                match self.recovering(context).next() {
                    None => self.proceed(context),
                    Some(_) if self.other_transfer(context).is_some() => Ok(None),
                    Some(_) if view.now < view.timeout(operation.since, RECOVERY_TIMEOUT_MS) => {
                        Ok(None)
                    }
                    Some(service) => Err(Rejection::Conflict(format!(
                        "{0} has not recovered; see `mesolith service show {0}`, and repeat the command",
                        service.id
                    ))),
                }
            }
            DrainStage::Moving(number) => {
                let transfer = state.platform.backups.transfers.get(&number);
                let transfer =
                    transfer.ok_or_else(|| Rejection::NotFound(format!("transfer {number}")))?;
                match &transfer.phase {
                    Phase::Done(_) => Ok(Some(self.to(DrainStage::Recovering, Vec::new()))),
                    Phase::Failed(cause) => {
                        let wait = transfer_wait((number, transfer));
                        Err(Rejection::Conflict(format!("{wait}: {cause}")))
                    }
                    _ => Ok(None),
                }
            }
            DrainStage::Draining => Ok(match &agent.drain {
                None => Some(Move::end(Verdict::Cancelled("the agent was reactivated".into()))),
                Some(drain) if drain.runs() => self
                    .stop_unplaceable(context)
                    .or_else(|| drain.mark_gone.then(|| self.resume_removal(context))?)
                    .or(self.move_late_data(context)?),
                Some(_) if self.has_late_data(context) => self.move_late_data(context)?,
                Some(_) if self.options.mark_gone => Some(self.remove(context)?),
                Some(_) => Some(Move::end(Verdict::Succeeded)),
            }),
        }
    }

    fn waits(&self, context: Context<'_>) -> Vec<Wait> {
        let Context { state, view, .. } = context;
        match self.stage {
            DrainStage::Starting | DrainStage::Recovering => {
                let services =
                    self.recovering(context).map(|service| recovery_wait(context, service));
                self.other_transfer(context)
                    .map(transfer_wait)
                    .into_iter()
                    .chain(services)
                    .chain(self.image_wait(context).ok().flatten())
                    .chain(self.inspection().waits(context))
                    .collect()
            }
            DrainStage::Moving(number) => {
                let own = state.platform.backups.active().filter(|(own, _)| *own == number);
                own.map(transfer_wait).chain(tasks::turn_waits(state, view, self.agent)).collect()
            }
            DrainStage::Draining => {
                let mut waits = self.late_data_waits(context);
                waits.extend(draining_waits(state, view, self.agent));
                waits
            }
        }
    }

    fn done(&self, Context { state, view, operation, .. }: Context<'_>) -> Vec<Done> {
        let mut moved = Vec::new();
        for transfer in state.platform.backups.transfers.values() {
            if transfer.source == Source::Agent(self.agent)
                && transfer.at >= operation.at
                && operation.ended_at().is_none_or(|end| transfer.at <= end)
                && let Phase::Done(target) = transfer.phase
                && let Some(target) = view.cluster.agents.get(&target)
            {
                let host = &target.description.hostname;
                let volumes = transfer.volumes.iter().map(|(volume, _)| volume.describe());
                moved.extend(volumes.map(|volume| Done::Moved { volume, host: host.clone() }));
            }
        }
        for service in state.services.values() {
            let is_kept = service.dormant_replicas().any(|(last, replica)| {
                last.agent == self.agent && replica.is_rescued && replica.has_files()
            });
            moved.extend(is_kept.then(|| Done::ContainerKept(service.id.clone())));
        }
        moved
    }

    fn cancel(&self, context: Context<'_>) -> Result<Vec<Action>, Rejection> {
        let (agent, mut actions) = (self.agent, Vec::from_iter(self.cancel_move(context.state)));
        if context.view.cluster.agents.get(&agent).is_some_and(|known| known.drain.is_some()) {
            actions.insert(0, Action::cluster(Reactivate { agent }));
            actions.extend(self.was_deactivated.then(|| Action::cluster(Deactivate { agent })));
        }
        Ok(actions)
    }
}
