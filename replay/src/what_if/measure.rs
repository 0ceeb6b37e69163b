//! Computes shares, wait times and utilization over a period.

use std::collections::BTreeMap;

use serde::Serialize;
use statemachine::Time;
use statemachine::resources::{Name, Quantities};

use super::{Run, Totals};

/// What is measured.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Measures {
    /// What tasks of each role had.
    pub shares: Vec<RoleShare>,
    /// How long tasks waited.
    pub waits: Waits,
    /// How much of what agents had was in use.
    pub usage: Vec<Use>,
}

/// The dominant share of a role's tasks, from 0 to 1.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RoleShare {
    /// The role, without those below it.
    pub role: String,
    /// Over the whole time.
    pub mean: f64,
    /// Over each quarter of it.
    pub quarters: Vec<f64>,
    /// At its end.
    pub end: f64,
    /// How long its tasks waited.
    pub waits: Waits,
}

/// How long tasks waited that were wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Waits {
    /// How many were launched; groups count as one.
    pub launched: usize,
    /// How many still waited at the end. They count with what they have waited.
    pub waiting: usize,
    /// Half of all waited no longer.
    pub median_ms: u64,
    /// Nine of ten waited no longer.
    pub p90_ms: u64,
}

/// How much of one resource was in use, from 0 to 1.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Use {
    /// The resource.
    pub name: String,
    /// Over the whole time.
    pub mean: f64,
}

/// Resources whose use is told.
const NAMES: [Name; 4] = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];

/// Into how many parts of the time shares are told.
const PARTS: u64 = 4;

pub(super) fn measure(runs: &[Run], totals: &Totals, (from, to): (Time, Time)) -> Measures {
    let all: Vec<&Run> = runs.iter().collect();
    let mut measures = sum(runs, totals, (from, to)).measures(waits(&all, from, to));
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
        let own: Vec<_> = runs.iter().filter(|run| *run.role == *share.role).collect();
        share.waits = waits(&own, from, to);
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
    for (at, total) in totals {
        changes.entry(*at).or_default().push(Change::Total(total));
    }
    let mut sums = Sums::default();
    let mut now = from;
    for (at, changes) in changes.range(..=to) {
        sums.pass(at.since_ms(now));
        now = now.max(*at);
        for change in changes {
            sums.change(change);
        }
    }
    sums.pass(to.since_ms(now));
    sums
}

enum Change<'a> {
    Start(&'a Run),
    End(&'a Run),
    Total(&'a Quantities),
}

/// What is in use now, and what was, times how long.
#[derive(Default)]
struct Sums {
    passed_ms: u64,
    total: Quantities,
    all: Quantities,
    used: [f64; NAMES.len()],
    /// In use, and the sum of shares.
    roles: BTreeMap<String, (Quantities, f64)>,
}

impl Sums {
    fn change(&mut self, change: &Change<'_>) {
        match change {
            Change::Total(total) => self.total = (*total).clone(),
            Change::Start(run) => {
                self.all.add_all(&run.sum);
                self.roles.entry(run.role.to_string()).or_default().0.add_all(&run.sum);
            }
            Change::End(run) => {
                self.all.remove_all(&run.sum);
                self.roles.entry(run.role.to_string()).or_default().0.remove_all(&run.sum);
            }
        }
    }

    fn pass(&mut self, ms: u64) {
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

/// Of those that were wanted within the time.
fn waits(runs: &[&Run], from: Time, to: Time) -> Waits {
    let all = runs.iter().filter(|run| run.known.is_none() && run.wanted >= from);
    let mut waits = Waits::default();
    let mut waited: Vec<u64> = Vec::new();
    for run in all {
        let launched = run.started().is_some();
        waits.launched += usize::from(launched);
        waits.waiting += usize::from(!launched);
        waited.push(run.started().unwrap_or(to).since_ms(run.wanted));
    }
    waited.sort_unstable();
    let quantile = |tenths: usize| {
        let rank = (waited.len() * tenths).div_ceil(10).max(1);
        waited.get(rank - 1).copied().unwrap_or(0)
    };
    Waits { median_ms: quantile(5), p90_ms: quantile(9), ..waits }
}
