//! Lends the capacity that is left at the end of a round to borrowers, lowest dominant share first.
//!
//! Borrowers are the tasks of preemptible jobs, and the tasks of jobs in preemptible roles that only an idle guarantee
//! holds back. Their classes stay blocked, so they receive no offer that other work could use.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use statemachine::agent::Agent;
use statemachine::offer::{LendResources, OfferSpec};
use statemachine::quota::Headroom;
use statemachine::{AgentId, OfferId, Time};

use super::gangs::Formation;
use super::launch::Placement;
use super::loans::{Loan, LoanSearch};
use super::queue::ClassId;
use super::search::Gate;
use super::{Scheduler, Step};
use crate::event::Event;
use crate::jobs::head;
use crate::model::{Amounts, Workload};
use crate::placement::Demand;
use crate::preemption::{is_withheld, may_borrow, recall};
use crate::queue::Shares;

/// The number of searches in one round, after which the rest is deferred.
const SEARCHES_MAX: usize = 256;
/// The number of each role's borrowing classes, and of the other classes, that one round considers.
const CLASSES_MAX: usize = 32;
/// The interval at which the guarantees of other frameworks are checked while there are borrowers.
const RECALL_INTERVAL_MS: u64 = 1000;

/// What a leader tracks about borrowers.
#[derive(Debug, Default)]
pub(super) struct Lending {
    /// Whether a blocked class may borrow.
    pub(super) has_demand: bool,
    /// The agents that were offered to frameworks with smaller shares since their last loan.
    offered: BTreeSet<AgentId>,
    recalled_at: Time,
}

impl Scheduler {
    pub(super) fn is_recall_due(&self, cluster: &statemachine::State, now: Time) -> bool {
        !self.state.borrowers.is_empty()
            && !cluster.quotas.is_empty()
            && now.0.abs_diff(self.agenda.lending.recalled_at.0) >= RECALL_INTERVAL_MS
    }
}

impl Step<'_> {
    /// Evicts the borrowers of guarantees that other frameworks have begun to use.
    pub(super) fn recall_loans(&mut self) {
        let view = self.host.view();
        if !self.scheduler.is_recall_due(view.cluster, view.now) {
            return;
        }
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        agenda.lending.recalled_at = view.now;
        if crate::planted("GuaranteeNotRecalled") {
            return;
        }
        for eviction in recall(state, view, agenda.offer_ages.overdue) {
            let eviction = self.with_indexes(eviction);
            self.record(&Event::TasksPreempted { eviction: eviction.clone() });
            // The allocator offers the freed resources to the guaranteed role first, so it needs no claim.
            self.record(&Event::ClaimReleased { agent: eviction.agent });
            for victim in &eviction.victims {
                self.evict(&victim.task);
            }
        }
    }

    /// Launches borrowers on the resources that no other waiting work fits into.
    pub(super) fn lend(&mut self) {
        let mut classes = self.borrowing_classes();
        if classes.is_empty() {
            return;
        }
        let preferred = self.preferred_demands();
        let (mut awaited, mut lent) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..SEARCHES_MAX {
            let next = self.next_borrower(&mut classes).filter(|_| self.may_launch());
            let Some((class, workload, demand)) = next else { break };
            let (seed, quota) = (self.placement_seed(), self.awaited_quota(&demand));
            let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
            let gate = Gate { state, view: self.host.view(), contacts };
            let is_open = |agent: &Agent| {
                !awaited.contains(&agent.id)
                    && preferred.iter().all(|other| gate.copies(other, agent) == 0)
            };
            let search = LoanSearch::new(gate, &demand, quota, seed);
            let Some(loans) =
                search.as_ref().and_then(|search| search.find(&mut agenda.vacancies, is_open))
            else {
                classes.retain(|other| *other != class);
                // Smaller tasks would otherwise take whatever is freed, whatever their share.
                if let Some(search) = search.filter(|_| awaited.is_empty() && !classes.is_empty()) {
                    awaited = search.awaited_agents();
                }
                continue;
            };
            if !self.offer_to_frameworks(&demand, &loans) {
                lent.extend(loans.iter().map(|loan| loan.agent));
                self.launch_loans(&workload, &demand, &loans);
            }
        }
        let agenda = &mut self.scheduler.agenda;
        agenda.lending.offered.retain(|agent| !lent.contains(agent));
        agenda.has_free_offers |= !classes.is_empty() && self.host.is_full();
    }

    fn borrowing_classes(&mut self) -> Vec<ClassId> {
        let own = self.framework();
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        if !agenda.lending.has_demand {
            return Vec::new();
        }
        let (view, queue, mut classes) = (self.host.view(), &agenda.waiting, Vec::new());
        for role in queue.roles() {
            let blocked = queue.blocked_in(role).filter_map(|position| {
                Some((position.class, &queue.head(position.class)?.1.demand))
            });
            classes.extend(
                blocked.filter(|(_, demand)| may_borrow(state, view, demand)).take(CLASSES_MAX),
            );
        }
        if classes.is_empty() {
            agenda.lending.has_demand = false;
            agenda.lending.offered.clear();
        }
        // `--roles` may have kept the scheduler from subscribing with a role.
        classes.retain(|(_, demand)| {
            own.as_ref().is_some_and(|own| own.description.roles.contains(&demand.needs.role))
                && (demand.is_preemptible || is_withheld(state, view, demand))
        });
        classes.into_iter().map(|(class, _)| class).collect()
    }

    /// Returns the work that is about to receive offers. It would at once evict a borrower that took its place.
    fn preferred_demands(&self) -> Vec<Demand> {
        let (state, queue) = (&self.scheduler.state, &self.scheduler.agenda.waiting);
        let headroom =
            LazyCell::new(|| Headroom::with_borrowers(self.host.view().cluster, &state.loans()));
        let is_admitted = |demand: &&Demand| {
            let needed = Amounts::default().plus(demand.together() as i64, demand.needs.total());
            let account = headroom.account(&demand.needs.role);
            needed.named().all(|(name, amount)| {
                headroom.allowance(account, &name).is_none_or(|(left, _)| left >= amount)
            })
        };
        let ready = queue
            .ready(None)
            .take(CLASSES_MAX)
            .filter_map(|position| Some(&queue.head(position.class)?.1.demand));
        ready.filter(is_admitted).cloned().collect()
    }

    /// Returns the resources of the first other work in a borrower's role that waits for the role's limit.
    fn awaited_quota(&self, borrower: &Demand) -> Amounts {
        let queue = &self.scheduler.agenda.waiting;
        let blocked = queue.blocked_in(&borrower.needs.role).take(CLASSES_MAX);
        let mut demands =
            blocked.filter_map(|position| Some(&queue.head(position.class)?.1.demand));
        let first = demands.find(|demand| !demand.is_preemptible && demand.count > 0);
        let limited = first.filter(|demand| borrower.is_preemptible && self.is_limited(demand));
        limited.map_or(Amounts::default(), |demand| {
            Amounts::default().plus(demand.together() as i64, demand.needs.total())
        })
    }

    /// Returns the first entry of the role with the smallest share, and drops the classes that have no entry left.
    fn next_borrower(&self, classes: &mut Vec<ClassId>) -> Option<(ClassId, Workload, Demand)> {
        let queue = &self.scheduler.agenda.waiting;
        classes.retain(|id| queue.head(*id).is_some());
        let shares = LazyCell::new(|| Shares::new(&self.scheduler.state, self.host.view()));
        let entries = classes.iter().filter_map(|id| {
            let class = queue.class(*id)?;
            Some((&class.shape.needs.role, class.position(*id)?))
        });
        let (_, first) = entries.min_by(|(role, position), (other_role, other)| {
            if role == other_role || crate::planted("BorrowersIgnoreShares") {
                return position.cmp(other);
            }
            shares.compare(role, Amounts::default(), other_role).then(position.cmp_turns(*other))
        })?;
        let (workload, waiting) = queue.head(first.class)?;
        Some((first.class, workload.clone(), waiting.demand.clone()))
    }

    /// Runs the allocator on the agents of a loan, once, if another framework has a smaller share. Returns whether it did.
    fn offer_to_frameworks(&mut self, demand: &Demand, loans: &[Loan]) -> bool {
        let foreign = self.foreign_roles();
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        let has_smaller = !foreign.is_empty() && {
            let shares = Shares::new(state, self.host.view());
            foreign
                .iter()
                .any(|role| shares.compare(&demand.needs.role, Amounts::default(), role).is_gt())
        };
        let agents: Vec<AgentId> = loans
            .iter()
            .map(|loan| loan.agent)
            .filter(|agent| has_smaller && agenda.lending.offered.insert(*agent))
            .collect();
        if agents.is_empty() {
            return false;
        }
        self.host.allocate(agents, state.exclusions());
        true
    }

    /// Launches a task or a gang. Each agent's offer has exactly the resources of its tasks.
    fn launch_loans(&mut self, workload: &Workload, demand: &Demand, loans: &[Loan]) -> Option<()> {
        let Workload::Job(name) = workload else { return None };
        self.release_hold(workload);
        let (Scheduler { state, agenda, .. }, view) = (&mut *self.scheduler, self.host.view());
        agenda.waiting.launch(workload, |waiting| {
            for loan in loans {
                waiting.place(view, loan.agent, None);
            }
        });
        agenda.workloads.insert(workload.clone());
        let (framework, run) = (state.framework?, head(state.jobs.get(name)?, view.now)?.number);
        if demand.is_gang {
            let (peers, port) = (
                loans.iter().map(|loan| loan.agent).collect(),
                loans.first()?.allocation.ports.first().copied(),
            );
            agenda.formations.insert(name.clone(), Formation { run, peers, port, launched: 0 });
        }
        self.call_hooks(name, loans.iter().map(|loan| (loan.agent, &loan.allocation)));
        if self.awaits_hooks() {
            self.scheduler.agenda.formations.clear();
            return None;
        }
        for group in loans.chunk_by(|one, other| one.agent == other.agent) {
            let resources = group
                .iter()
                .flat_map(|loan| loan.allocation.tasks.iter().flatten())
                .cloned()
                .collect();
            let offer = OfferSpec {
                framework,
                role: demand.needs.role.clone(),
                agent: group[0].agent,
                resources,
            };
            let id = OfferId(self.host.view().cluster.cluster.offers);
            let _ = self.host.call(LendResources { offer }.into());
            let Some(offer) = self.host.view().cluster.offers.get(&id).cloned() else { break };
            let placement = |loan: &Loan| Placement {
                workload: workload.clone(),
                version: None,
                allocation: loan.allocation.clone(),
                pinned: None,
                grounds: loan.grounds.clone(),
            };
            for task in self.accept(&offer, group.iter().map(placement).collect()) {
                if self.scheduler.state.owners.contains_key(&task) {
                    self.record(&Event::TaskBorrowed { job: name.clone(), task });
                }
            }
        }
        self.scheduler.agenda.formations.clear();
        Some(())
    }
}
