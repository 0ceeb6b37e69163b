//! Selects the tasks that are evicted for a shortage of memory. Batch yields to services, as far as that is fair.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

/// What a command task may use on top of its reservation.
const ALLOWANCE_MB: u64 = 32;

/// What an eviction means for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It is preemptible, or has revocable resources.
    Borrower,
    /// It belongs to an ordinary job, which the built-in scheduler can requeue.
    Job,
    /// It belongs to a job that declares nothing, such as a migration. Ordinary jobs yield to it, and it yields to services.
    UndeclaredJob,
    Service,
    /// It belongs to another framework, or is a standalone container.
    Foreign,
}

/// A top-level container with its memory, in megabytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumer<'a> {
    pub id: &'a str,
    pub kind: Kind,
    /// Empty if it has none.
    pub namespace: &'a str,
    pub used: u64,
    pub reserved: u64,
    /// Greater for a container that started later.
    pub start_order: u64,
}

impl Consumer<'_> {
    pub fn excess(&self) -> u64 {
        self.used.saturating_sub(self.reserved)
    }

    /// Returns whether it is [protected](crate::load::is_protected), and above its reservation.
    pub fn displaces_jobs(&self) -> bool {
        matches!(self.kind, Kind::UndeclaredJob | Kind::Service) && self.excess() > 0
    }

    /// Returns whether its eviction is a preemption. A task that has outgrown its reservation would do so again, so it fails.
    pub fn is_requeueable(&self) -> bool {
        match self.kind {
            Kind::Borrower => self.excess() <= ALLOWANCE_MB,
            Kind::Job => self.excess() == 0,
            Kind::UndeclaredJob | Kind::Service | Kind::Foreign => false,
        }
    }

    /// Returns what its eviction frees for others. A service that restarts takes its reservation again.
    fn relief(&self) -> u64 {
        if matches!(self.kind, Kind::Borrower | Kind::Job) { self.used } else { self.excess() }
    }
}

/// Returns the largest shortage that the consumers can have caused: what is borrowed, or used above a reservation.
pub fn reclaimable(consumers: &[Consumer<'_>]) -> u64 {
    consumers
        .iter()
        .map(
            |consumer| {
                if consumer.kind == Kind::Borrower { consumer.used } else { consumer.excess() }
            },
        )
        .sum()
}

/// Returns the victims of a host's shortage, or none if programs outside the containers have caused it.
pub fn host_victims<'a>(consumers: &[Consumer<'a>], deficit: u64) -> Vec<Consumer<'a>> {
    if deficit > reclaimable(consumers) { Vec::new() } else { victims(consumers, deficit) }
}

/// Returns the victims that free `deficit`, or as much of it as possible.
pub fn victims<'a>(consumers: &[Consumer<'a>], deficit: u64) -> Vec<Consumer<'a>> {
    let namespaces = use_by_namespace(consumers.iter());
    let equal_share = namespaces.values().sum::<u64>() / namespaces.len().max(1) as u64;
    let (mut remaining, mut chosen, mut freed) = (consumers.to_vec(), Vec::new(), 0);
    while freed < deficit
        && let Some(victim) = next_victim(&remaining, equal_share)
    {
        remaining.retain(|consumer| consumer.id != victim.id);
        freed += victim.relief();
        chosen.push(victim);
    }
    // A later victim may have made the eviction of an ordinary job unnecessary.
    for position in (0..chosen.len()).rev() {
        if chosen[position].kind == Kind::Job && freed - chosen[position].relief() >= deficit {
            freed -= chosen.remove(position).relief();
        }
    }
    chosen
}

fn next_victim<'a>(all: &[Consumer<'a>], equal_share: u64) -> Option<Consumer<'a>> {
    let tolerated = if all.iter().any(Consumer::displaces_jobs) { ALLOWANCE_MB } else { 0 };
    let overgrown = |kinds: &[Kind]| {
        let tasks =
            all.iter().filter(|task| kinds.contains(&task.kind) && task.excess() > tolerated);
        tasks.max_by_key(|task| task.excess()).copied()
    };
    heaviest(all.iter().filter(|task| task.kind == Kind::Borrower))
        .or_else(|| overgrown(&[Kind::Job, Kind::Foreign]))
        .or_else(|| job_or_newcomer(all, equal_share))
        .or_else(|| overgrown(&[Kind::UndeclaredJob]))
        .or_else(|| heaviest_of_heaviest_namespace(all))
}

/// Returns the youngest job of the largest namespace, unless later services of another exceed an equal share.
///
/// A service that was there first could have reserved the job's memory. A later one would have had to wait for it.
fn job_or_newcomer<'a>(all: &[Consumer<'a>], equal_share: u64) -> Option<Consumer<'a>> {
    let namespaces = use_by_namespace(all.iter());
    let jobs = all.iter().filter(|task| task.kind == Kind::Job && task.used > 0);
    let job = jobs
        .max_by_key(|job| (job.is_requeueable(), namespaces.get(job.namespace), job.start_order))?;
    let newcomers = all.iter().filter(|task| {
        task.displaces_jobs()
            && task.start_order > job.start_order
            && task.namespace != job.namespace
    });
    let taken = use_by_namespace(newcomers.clone());
    heaviest(newcomers.filter(|service| taken.get(service.namespace) > Some(&equal_share)))
        .or(Some(*job))
}

/// Compares namespaces first, so that many small services do not get another team's database evicted.
fn heaviest_of_heaviest_namespace<'a>(all: &[Consumer<'a>]) -> Option<Consumer<'a>> {
    let mut excesses = BTreeMap::<_, u64>::new();
    for task in all {
        *excesses.entry(task.namespace).or_default() += task.excess();
    }
    all.iter()
        .filter(|task| task.excess() > 0)
        .max_by_key(|task| (excesses.get(task.namespace), task.excess()))
        .copied()
}

fn heaviest<'a: 'b, 'b>(consumers: impl Iterator<Item = &'b Consumer<'a>>) -> Option<Consumer<'a>> {
    consumers
        .filter(|consumer| consumer.relief() > 0)
        .max_by_key(|consumer| consumer.relief())
        .copied()
}

fn use_by_namespace<'a: 'b, 'b>(
    consumers: impl Iterator<Item = &'b Consumer<'a>>,
) -> BTreeMap<&'a str, u64> {
    let mut sums = BTreeMap::new();
    for consumer in consumers {
        *sums.entry(consumer.namespace).or_default() += consumer.used;
    }
    sums
}
