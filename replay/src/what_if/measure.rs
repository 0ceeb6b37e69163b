//! Computes shares, wait times and utilization over a period.

use std::collections::BTreeMap;

use serde::Serialize;
use statemachine::resources::{Name, Quantities};
use statemachine::{Role, Time};

use super::{Run, Totals};

/// The metrics of a period.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Measures {
    /// Each role's share.
    pub shares: Vec<RoleShare>,
    /// The wait times of all tasks.
    pub waits: Waits,
    /// The utilization of each resource.
    pub usage: Vec<Use>,
}

/// The dominant share of a role's tasks, from 0 to 1.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RoleShare {
    /// The role, including its descendants.
    pub role: String,
    /// The mean over the period.
    pub mean: f64,
    /// The mean over each quarter of the period.
    pub quarters: Vec<f64>,
    /// The share at the end of the period.
    pub end: f64,
    /// The wait times of the role's tasks.
    pub waits: Waits,
}

/// How long tasks were pending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Waits {
    /// The number of launched tasks. A task group counts as one.
    pub launched: usize,
    /// The number of tasks still pending at the end. Their wait so far is included.
    pub waiting: usize,
    /// The median wait.
    pub median_ms: u64,
    /// The 90th percentile of the wait.
    pub p90_ms: u64,
}

/// The utilization of one resource, from 0 to 1.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Use {
    /// The resource's name.
    pub name: String,
    /// The mean over the period.
    pub mean: f64,
}

/// The resources whose utilization is reported.
const NAMES: [Name; 4] = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];

/// The number of sub-periods for which shares are reported.
const PARTS: u64 = 4;

/// Measures a period. A run that was never launched has waited until `end`.
pub(super) fn measure(
    runs: &[Run],
    totals: &Totals,
    (from, to): (Time, Time),
    end: Time,
) -> Measures {
    let all: Vec<&Run> = runs.iter().collect();
    let mut measures = sum(runs, totals, (from, to)).measures(waits(&all, from, end));
    let border = |part: u64| from.after_ms(to.since_ms(from) * part / PARTS);
    for part in 0..PARTS {
        let sums = sum(runs, totals, (border(part), border(part + 1)));
        let shares = sums.measures(Waits::default()).shares;
        for share in &mut measures.shares {
            let then = shares.iter().find(|it| it.role == share.role);
            share.quarters.push(then.map_or(0.0, |it| it.mean));
        }
    }
    for share in &mut measures.shares {
        let role = Role::from(share.role.as_str());
        let own: Vec<_> = runs.iter().filter(|run| run.role.is_within(&role)).collect();
        share.waits = waits(&own, from, end);
    }
    measures
}

fn sum(runs: &[Run], totals: &Totals, (from, to): (Time, Time)) -> Sums {
    let mut changes: BTreeMap<Time, Vec<Change<'_>>> = BTreeMap::new();
    for run in runs {
        for (started, ended) in &run.held {
            changes.entry(from.max(*started)).or_default().push(Change::Start(run));
            if let Some(ended) = ended {
                changes.entry(from.max(*ended)).or_default().push(Change::End(run));
            }
        }
    }
    for (at, total) in &totals.steps {
        changes.entry(*at).or_default().push(Change::Total(total));
    }
    let mut sums = Sums::default();
    let mut now = from;
    for (at, changes) in changes.range(..=to) {
        sums.advance(at.since_ms(now));
        now = now.max(*at);
        for change in changes {
            sums.change(change);
        }
    }
    sums.advance(to.since_ms(now));
    sums
}

enum Change<'a> {
    Start(&'a Run),
    End(&'a Run),
    Total(&'a Quantities),
}

/// Current usage and its integral over time.
#[derive(Default)]
struct Sums {
    passed_ms: u64,
    total: Quantities,
    all: Quantities,
    used: [f64; NAMES.len()],
    /// Each role's current usage and the integral of its share.
    roles: BTreeMap<String, (Quantities, f64)>,
}

impl Sums {
    fn change(&mut self, change: &Change<'_>) {
        let (run, apply): (&Run, fn(&mut Quantities, &Quantities)) = match *change {
            Change::Total(total) => return self.total.clone_from(total),
            Change::Start(run) => (run, Quantities::add_all),
            Change::End(run) => (run, Quantities::remove_all),
        };
        apply(&mut self.all, &run.sum);
        for role in run.role.ancestors().chain([run.role.clone()]) {
            apply(&mut self.roles.entry(role.to_string()).or_default().0, &run.sum);
        }
    }

    fn advance(&mut self, ms: u64) {
        if ms == 0 {
            return;
        }
        self.passed_ms += ms;
        for (used, name) in self.used.iter_mut().zip(&NAMES) {
            let total = self.total.get(name).0;
            if total > 0 {
                *used += self.all.get(name).0 as f64 / total as f64 * ms as f64;
            }
        }
        for (held, sum) in self.roles.values_mut() {
            *sum += held.share_of(&self.total) * ms as f64;
        }
    }

    fn measures(self, waits: Waits) -> Measures {
        let passed = self.passed_ms.max(1) as f64;
        let share = |(role, (held, sum)): (String, (Quantities, f64))| RoleShare {
            role,
            mean: sum / passed,
            quarters: Vec::new(),
            end: held.share_of(&self.total),
            waits: Waits::default(),
        };
        let usage = NAMES.iter().zip(self.used).filter(|(name, _)| self.total.get(name).0 > 0);
        let usage = usage.map(|(name, used)| Use { name: name.to_string(), mean: used / passed });
        Measures {
            waits,
            usage: usage.collect(),
            shares: self.roles.into_iter().map(share).collect(),
        }
    }
}

/// Computes the wait times of the runs that became pending within the period.
pub(super) fn waits(runs: &[&Run], from: Time, to: Time) -> Waits {
    let all = runs.iter().filter(|run| run.known.is_none() && run.wanted >= from);
    let mut waits = Waits::default();
    let mut waited: Vec<(u64, usize)> = Vec::new();
    for run in all {
        let launched = run.started().is_some();
        waits.launched += usize::from(launched);
        waits.waiting += if launched { 0 } else { run.count };
        waited.push((run.started().unwrap_or(to).since_ms(run.wanted), run.count));
    }
    waited.sort_unstable();
    let quantile = |tenths: usize| {
        let mut rank = ((waits.launched + waits.waiting) * tenths).div_ceil(10);
        let ranked = waited.iter().find(|(_, count)| {
            rank = rank.saturating_sub(*count);
            rank == 0
        });
        ranked.map_or(0, |(wait_ms, _)| *wait_ms)
    };
    Waits { median_ms: quantile(5), p90_ms: quantile(9), ..waits }
}
