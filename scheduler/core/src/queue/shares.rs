//! Compares roles as the allocator does, by weighted dominant shares, but without the scheduler's own offers, which it is
//! about to answer.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use statemachine::resources::{Name, Quantities};
use statemachine::{OfferId, Role};

use crate::host::View;
use crate::model::{Amounts, State, Workload};

/// Returns the cluster's resources that count for shares.
pub(crate) fn shared_total(view: View<'_>) -> Quantities {
    let mut total = view.cluster.book.total.clone();
    for name in &view.settings.unshared {
        total.clear(name);
    }
    total
}

/// Sums the resources of a workload's instances or running tasks.
pub(crate) fn used_by(state: &State, workload: &Workload) -> Amounts {
    let none = Amounts::default();
    match workload {
        Workload::Service(id) => state.services.get(id).map_or(none, |service| {
            none.plus(service.instances.len() as i64, service.current.spec.needs.total())
        }),
        Workload::Job(name) => state.jobs.get(name).map_or(none, |job| {
            job.started().fold(none, |sum, run| {
                sum.plus(run.active_tasks() as i64, job.spec_of(run).task.needs.total())
            })
        }),
    }
}

/// What one role uses.
#[derive(Default)]
struct Usage {
    /// With its descendants.
    subtree: Quantities,
    /// Without them.
    direct: Quantities,
    /// The built-in scheduler's part of `direct`.
    builtin: Quantities,
}

/// What all roles use at one moment.
pub(crate) struct Shares<'a> {
    view: View<'a>,
    total: Quantities,
    roles: BTreeMap<&'a str, Usage>,
}

/// Iterates over the ancestors of a role and the role itself, top level first.
fn lineage(role: &str) -> impl Iterator<Item = &str> {
    role.match_indices('/').map(move |(end, _)| &role[..end]).chain([role])
}

/// One of the shares with which a role competes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// Against a role with this many common ancestors.
    Depth(usize),
    /// The built-in scheduler against the other frameworks of its role.
    Builtin,
    /// Those frameworks against the built-in scheduler.
    Foreign,
}

impl Side {
    /// Iterates over all sides of a role.
    pub(crate) fn all(role: &str) -> impl Iterator<Item = Self> {
        (0..=lineage(role).count()).map(Self::Depth).chain([Self::Builtin, Self::Foreign])
    }

    /// Returns the sides with which a role of the built-in scheduler and another compete.
    pub(crate) fn of_pair(role: &str, other: &str) -> [Self; 2] {
        if role == other {
            return [Self::Builtin, Self::Foreign];
        }
        let common = lineage(role).zip(lineage(other)).take_while(|(one, two)| one == two);
        [Self::Depth(common.count()); 2]
    }
}

impl<'a> Shares<'a> {
    /// Counts only the CPUs and GPUs of other frameworks' offers. An offer also has all free memory and disk space of its
    /// agent, of which its framework uses little.
    pub(crate) fn new(state: &State, view: View<'a>) -> Self {
        Self::with_offers_up_to(state, view, None)
    }

    /// Counts all of other frameworks' offers, as the allocator does.
    pub(crate) fn with_whole_offers(state: &State, view: View<'a>) -> Self {
        Self::with_offers_up_to(state, view, Some(OfferId(u64::MAX)))
    }

    /// Counts all of the offers up to `last`, and only the CPUs and GPUs of later ones.
    pub(crate) fn with_offers_up_to(state: &State, view: View<'a>, last: Option<OfferId>) -> Self {
        let mut roles: BTreeMap<&'a str, Usage> = BTreeMap::new();
        let overuse = state.overuse_by_role();
        for ((framework, role), holding) in view.cluster.book.held.iter() {
            let usage = roles.entry(&**role).or_default();
            usage.direct.add_all(&holding.quantities);
            if Some(framework) == state.framework {
                usage.builtin.add_all(&holding.quantities);
                if let Some(more) = overuse.get(role) {
                    usage.direct.add_all(more);
                    usage.builtin.add_all(more);
                }
            }
        }
        for offer in view.cluster.offers.values() {
            let is_own = Some(offer.framework) == state.framework;
            let omitted = offer.resources.iter().filter(|resource| {
                let is_rest = !matches!(resource.name, Name::Cpus | Name::Gpus);
                !resource.shared && (is_own || is_rest && Some(offer.id) > last)
            });
            let (omitted, usage) =
                (Quantities::of(omitted), roles.entry(&*offer.role).or_default());
            usage.direct.remove_all(&omitted);
            if is_own {
                usage.builtin.remove_all(&omitted);
            }
        }
        let direct: Vec<(&'a str, Quantities)> =
            roles.iter().map(|(role, usage)| (*role, usage.direct.clone())).collect();
        for (role, used) in direct {
            for above in lineage(role) {
                roles.entry(above).or_default().subtree.add_all(&used);
            }
        }
        Self { view, total: shared_total(view), roles }
    }

    /// Compares the share of `role`, once it also uses `more`, with that of `other`. Nested roles compete where their
    /// paths part. A role is compared with itself as the built-in scheduler against its other frameworks.
    pub(crate) fn compare(&self, role: &str, more: Amounts, other: &str) -> Ordering {
        let [own, theirs] = Side::of_pair(role, other);
        self.of(role, own, more).total_cmp(&self.of(other, theirs, Amounts::default()))
    }

    /// Returns one of a role's shares, once it also uses `more`.
    pub(crate) fn of(&self, role: &str, side: Side, more: Amounts) -> f64 {
        match (side, self.roles.get(role)) {
            (Side::Depth(depth), _) => self.at_depth(role, depth, more),
            (_, None) => 0.0,
            (Side::Builtin, Some(usage)) => self.dominant(Some(&usage.builtin), more),
            (Side::Foreign, Some(usage)) => {
                let mut foreign = usage.direct.clone();
                foreign.remove_all(&usage.builtin);
                self.dominant(Some(&foreign), more)
            }
        }
    }

    /// Compares the dominant shares of two tasks.
    pub(crate) fn cmp_tasks(&self, task: Amounts, other: Amounts) -> Ordering {
        self.dominant(None, task).total_cmp(&self.dominant(None, other))
    }

    /// Returns the weighted share with which a role competes below this many common ancestors.
    pub(crate) fn at_depth(&self, role: &str, depth: usize, more: Amounts) -> f64 {
        let Some(node) = lineage(role).nth(depth) else {
            return self.dominant(self.roles.get(role).map(|usage| &usage.direct), more);
        };
        let weight = self.view.cluster.weights.get(&Role::from(node)).copied().unwrap_or(1000);
        self.dominant(self.roles.get(node).map(|usage| &usage.subtree), more)
            / (weight.max(1) as f64 / 1000.0)
    }

    /// Returns whether CPUs or GPUs are the dominant resource of a task.
    pub(crate) fn is_cpu_bound(&self, task: Amounts) -> bool {
        let processors = Amounts { cpus: task.cpus, gpus: task.gpus, ..Amounts::default() };
        self.dominant(None, processors) >= self.dominant(None, task)
    }

    /// Returns whether no service or job of a role has a task.
    pub(crate) fn is_idle(&self, role: &str) -> bool {
        self.roles.get(role).is_none_or(|usage| usage.builtin.is_empty())
    }

    /// Returns whether a role is within a quota guarantee that `rival` does not share.
    pub(crate) fn is_guaranteed(&self, role: &Role, rival: &Role) -> bool {
        role.ancestors().chain([role.clone()]).filter(|above| !rival.is_within(above)).any(
            |above| {
                let known = self.view.cluster.quotas.get(&above).zip(self.roles.get(&*above));
                known.is_some_and(|(quota, usage)| {
                    !quota.guarantees.is_empty()
                        && quota
                            .guarantees
                            .iter()
                            .all(|(name, amount)| usage.subtree.get(name) <= *amount)
                })
            },
        )
    }

    fn dominant(&self, used: Option<&Quantities>, more: Amounts) -> f64 {
        let shares = self.total.amounts().filter(|(_, total)| total.0 > 0).map(|(name, total)| {
            let own = used.map_or(0, |used| used.get(&name).0).saturating_add(more.get(&name).0);
            own as f64 / total.0 as f64
        });
        shares.fold(0.0, f64::max)
    }
}
