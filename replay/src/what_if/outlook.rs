//! Runs a scenario, and compares the waits of each service and job.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::journal::Journal;
use history::moment::{self, Moment};
use serde::Serialize;
use statemachine::allocator::Allocate;
use statemachine::quota::Amounts;
use statemachine::resources::{Name, Quantities, Resource, Value};
use statemachine::{AgentId, FrameworkId, LeaderSettings, State, Time};

use super::fleet::Fleet;
use super::measure::{Waits, measure, waits};
use super::workloads::{Ledger, Unit};
use super::{Changes, Forecast, Policy, Run, WhatIfError, record, simulate, start, validate};

/// What to simulate.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The changes to weights, quotas and agents.
    pub changes: Changes,
    /// The leader's flags, which are not journaled.
    pub settings: LeaderSettings,
    /// How many agents to add like the one with each id or hostname.
    pub copied_agents: Vec<(usize, String)>,
}

/// A [`Forecast`] with its details about services and jobs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Outlook {
    /// The outcome for all tasks, and by role.
    #[serde(flatten)]
    pub forecast: Forecast,
    /// The services and jobs, those with the longest waits first.
    pub workloads: Vec<WorkloadWaits>,
    /// The number of simulated tasks of jobs whose run time is not recorded.
    pub estimated_tasks: usize,
    /// What services used above their reservations on the removed agents, at most. The simulation does not move that memory.
    pub omitted_memory_mb: u64,
    /// Why recorded requests had no effect in the simulation.
    pub rejected_requests: Vec<String>,
}

/// The waits of one service or job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WorkloadWaits {
    /// The id of the service, or the name of the job.
    pub name: String,
    /// The recorded waits.
    pub happened: Waits,
    /// The simulated waits.
    pub would_have: Waits,
}

impl Scenario {
    /// Creates a scenario that copies no agent.
    pub fn new(changes: Changes, settings: LeaderSettings) -> Self {
        Self { changes, settings, copied_agents: Vec::new() }
    }

    /// Simulates the workload between two moments, with DRF unless there is a `policy`.
    ///
    /// # Errors
    /// Fails if the period is empty or outside the history, a change is invalid, or the policy fails.
    pub fn simulate(
        self,
        journal: &Journal,
        (from, to): (Moment, Moment),
        policy: Option<Policy<'_>>,
    ) -> Result<Outlook, WhatIfError> {
        let (start, record) = record::read(journal, start(journal, from)?, to)?;
        let mut fleet = Fleet {
            gone: validate::agents(&start, &record, &self.changes.without_agents)?,
            first_free: record.agents,
            added: Vec::new(),
        };
        let recorded = validate::descriptions(&start, &record);
        for amounts in &self.changes.more_agents {
            fleet.add(amounts, &recorded);
        }
        for (count, name) in self.copied_agents {
            if let Some(original) =
                validate::agents(&start, &record, &[name])?.last().and_then(|id| recorded.get(id))
            {
                (0..count).for_each(|_| fleet.add_copy(original));
            }
        }
        validate::check_roles(&start, &record, &self.changes)?;
        if record.to <= record.from {
            return Err(WhatIfError::Nothing(from.to_string(), to.to_string()));
        }
        let run = |policy: Policy<'_>| {
            simulate::simulate(start.state, &record, &self.changes, &fleet, self.settings, policy)
        };
        let simulated = match policy {
            Some(policy) => run(policy),
            None => run(&mut |_: &State, _| Ok(Allocate::default().into())),
        }?;
        let (period, end, engine) =
            ((record.from, record.to), simulated.now.max(record.to), simulated.engine);
        let happened = by_workload(&record.script.ledger, record.to);
        let would_have =
            engine.as_ref().map_or_default(|engine| by_workload(&engine.ledger, record.to));
        let workloads = compare(&happened, &would_have, period, end);
        let all = |others: &[Run], own: RunsByWorkload| {
            others.iter().cloned().chain(own.into_values().flatten()).collect::<Vec<_>>()
        };
        let forecast = Forecast {
            entries: (start.index + 1, record.last),
            from: moment::text(record.from),
            to: moment::text(record.to),
            happened: measure(&all(&record.runs, happened), &record.totals, period, record.to),
            would_have: measure(&all(&simulated.runs, would_have), &simulated.totals, period, end),
        };
        let (estimated_tasks, rejected_requests) =
            engine.map_or_default(|engine| (engine.estimates, engine.rejections));
        let peaks = record.script.overuse_mb.iter().filter(|(agent, _)| fleet.gone.contains(agent));
        let omitted_memory_mb = peaks.map(|(_, megabytes)| megabytes).sum();
        Ok(Outlook { forecast, workloads, estimated_tasks, omitted_memory_mb, rejected_requests })
    }
}

type RunsByWorkload = BTreeMap<Arc<str>, Vec<Run>>;

/// Gives the instances and tasks that were requested by `until` the form in which all runs are measured.
fn by_workload(ledger: &Ledger, until: Time) -> RunsByWorkload {
    let mut runs = RunsByWorkload::new();
    for Unit { workload, needs, wanted, held, tasks, count } in
        ledger.units().into_iter().filter(|unit| unit.wanted <= Some(until))
    {
        let is_borrower = tasks.iter().any(|task| ledger.revocable.contains(task));
        let (mut sum, mut cpus) = (Quantities::default(), Quantities::default());
        for (name, amount) in needs.total().named() {
            let (value, reservations) = (Value::Scalar(amount), Arc::default());
            let part = if is_borrower && name == Name::Cpus { &mut cpus } else { &mut sum };
            part.add(&Resource {
                name,
                value,
                reservations,
                disk: None,
                provider: None,
                shared: false,
                revocable: false,
            });
        }
        // Only the simulated frameworks read these.
        let (framework, agent, known) = (FrameworkId(0), AgentId(0), None);
        let (role, wanted) = (needs.role.clone(), wanted.unwrap_or_default());
        let run =
            Run { framework, role, needs: Amounts::new(), sum, wanted, held, agent, known, count };
        // Revocable CPUs count for their lender. This run has the regular CPUs of the other attempts, and no wait.
        let regular = is_borrower.then(|| {
            let attempts =
                run.held.iter().zip(&tasks).filter(|(_, task)| !ledger.revocable.contains(*task));
            Run {
                sum: cpus,
                wanted: Time(0),
                held: attempts.map(|(interval, _)| *interval).collect(),
                count: 0,
                ..run.clone()
            }
        });
        runs.entry(workload).or_default().extend([run].into_iter().chain(regular));
    }
    runs
}

fn compare(
    happened: &RunsByWorkload,
    would_have: &RunsByWorkload,
    (from, to): (Time, Time),
    end: Time,
) -> Vec<WorkloadWaits> {
    let of = |runs: Option<&Vec<Run>>, end| {
        waits(&runs.into_iter().flatten().collect::<Vec<_>>(), from, end)
    };
    let names =
        happened.keys().chain(would_have.keys().filter(|name| !happened.contains_key(*name)));
    let mut all: Vec<_> = names
        .map(|name| WorkloadWaits {
            name: name.to_string(),
            happened: of(happened.get(name), to),
            would_have: of(would_have.get(name), end),
        })
        .collect();
    all.sort_by_key(|waits| {
        std::cmp::Reverse((
            waits.would_have.waiting > 0,
            waits.happened.p90_ms.max(waits.would_have.p90_ms),
        ))
    });
    all
}
