//! Journals what services use above their reservations, in coarse steps.
//!
//! Memory rises at once, because a late step would place work into it. It falls slowly, so that it outlasts a restart.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use platform_state::usage::{AMOUNT_MAX, Command, Overuse};
use scheduler_core::model::Workload;
use scheduler_core::services;
use statemachine::{AgentId, Role};

use crate::Controller;

type Round<'a> = crate::Round<'a, Infallible, Infallible>;

/// How long a measurement must stay below its step before the step falls.
pub const FALL_DELAY_MS: u64 = 60_000;
const MEMORY: Scale = Scale { name: "mem", ignored: 16, step: 64, rise_delay_ms: 0 };
const CPUS: Scale = Scale { name: "cpus", ignored: 125, step: 250, rise_delay_ms: 15_000 };
/// Large amounts have this many steps between two powers of two.
const STEPS_PER_DOUBLING: u64 = 8;
/// The maximum number of changes in one round.
const CHANGES_MAX: usize = 1000;

/// The controller.
#[derive(Debug, Default)]
pub struct OveruseRecorder;

/// The measurements of the agents that report.
pub type Reports = BTreeMap<AgentId, Vec<(Workload, Overuse)>>;

/// The steps of one resource.
struct Scale {
    name: &'static str,
    /// How far a measurement may exceed its step.
    ignored: u64,
    step: u64,
    rise_delay_ms: u64,
}

impl Scale {
    /// Returns the amount to record for a role on an agent.
    fn follow(
        &self,
        round: &mut Round<'_>,
        (agent, role): (AgentId, &Role),
        recorded: u64,
        measured: u64,
    ) -> u64 {
        let amount = measured.min(AMOUNT_MAX).saturating_sub(self.ignored);
        let step = self.step
            * ((amount / self.step).next_power_of_two() / (2 * STEPS_PER_DOUBLING)).max(1);
        let wanted = amount.next_multiple_of(step).min(AMOUNT_MAX);
        let rises = wanted > recorded;
        let delay_ms = if rises || crate::planted("OveruseFallsAtOnce") {
            self.rise_delay_ms
        } else {
            FALL_DELAY_MS
        };
        let is_due = wanted != recorded
            && round
                .has_lasted(format!("{} {agent} {role} {recorded} {rises}", self.name), delay_ms);
        if is_due { wanted } else { recorded }
    }
}

impl Controller for OveruseRecorder {
    type Reports = Reports;
    type Order = Infallible;
    type Outcome = Infallible;
    type Output = ();
    const NAME: &str = "overuse";
    const PAUSE_MS: u64 = 500;

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) {
        let (state, agents, none) = (round.state, &round.view.cluster.agents, Overuse::default());
        let (usage, mut measured) = (&state.platform.usage, BTreeMap::new());
        for (agent, roles) in &usage.agents {
            measured.extend(roles.keys().map(|role| ((*agent, role), none)));
        }
        for (agent, excesses) in reports {
            for (workload, excess) in excesses {
                let Some(spec) = state.spec_of(workload) else { continue };
                let sum = measured.entry((*agent, &spec.needs.role)).or_insert(none);
                *sum = sum.merge(*excess, u64::saturating_add);
            }
        }
        if measured.is_empty() {
            return;
        }
        let services = state.services.values().filter(|service| !service.is_removed);
        let deployed: BTreeSet<&Role> =
            services.map(|service| &service.current.spec.needs.role).collect();
        let mut changes = Vec::new();
        for (key @ (agent, role), amounts) in measured {
            let (recorded, host) =
                (usage.get(agent, role), agents.get(&agent).filter(|host| host.is_reachable()));
            let overuse = match host {
                None => none,
                Some(_) if amounts == none && !deployed.contains(role) => none,
                // Its services keep running while it reconnects.
                Some(host) if !host.connection.is_connected() => recorded,
                Some(_) => Overuse {
                    millicpus: CPUS.follow(round, key, recorded.millicpus, amounts.millicpus),
                    memory_mb: MEMORY.follow(round, key, recorded.memory_mb, amounts.memory_mb),
                },
            };
            if overuse != recorded && changes.len() < CHANGES_MAX {
                changes.push(services::Command::Platform(
                    Command::RecordOveruse { agent, role: role.clone(), overuse }.into(),
                ));
            }
        }
        round.commit_together(changes);
    }
}
