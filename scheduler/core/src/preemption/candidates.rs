//! Lists the tasks that may be evicted.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use statemachine::agent::Agent;
use statemachine::resources::{Quantities, Resources};
use statemachine::task::Task;
use statemachine::{Role, TaskState};

use crate::host::View;
use crate::model::{Ground, Instance, Owner, Path, Scale, Service, State, Victim, Workload};
use crate::placement::Demand;
use crate::volumes::restore::doubtful_until;

/// A task, or the tasks of a group, which terminate together.
#[derive(Debug)]
pub(super) struct Candidate<'a> {
    tasks: Vec<&'a Task>,
    pub(super) role: &'a Role,
    pub(super) priority: i32,
    /// Set if it yields without a lower priority.
    pub(super) ground: Option<Ground>,
    /// Without revocable ones, which no claimant uses.
    pub(super) resources: Resources,
    /// The service, if this instance counts towards its minimum.
    serving: Option<&'a Service>,
    /// The number of further tasks that stop with it, because it is in a gang.
    peers: usize,
}

impl Candidate<'_> {
    /// Returns the number of instances and attempts that its eviction stops.
    pub(super) fn cost(&self) -> usize {
        1 + self.peers
    }

    pub(super) fn is_borrower(&self) -> bool {
        self.ground == Some(Ground::Borrowed)
    }

    /// Returns its priority among the victims. Borrowers go first.
    pub(super) fn rank(&self) -> i32 {
        if self.is_borrower() { i32::MIN } else { self.priority }
    }

    pub(super) fn victims(&self) -> impl Iterator<Item = Victim> {
        self.tasks.iter().map(|it| Victim {
            task: it.key.clone(),
            role: self.role.clone(),
            priority: self.priority,
            ground: self.ground,
            index: None,
        })
    }
}

pub(super) struct Candidates<'a> {
    state: &'a State,
    view: View<'a>,
    claimant: &'a Workload,
    /// The claimant's priority, if it replaces an instance. The jobs of that priority yield too.
    replacement: Option<i32>,
    /// How many more instances each service can lose. It is counted on first use.
    spare: RefCell<BTreeMap<&'a Path, usize>>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(
        state: &'a State,
        view: View<'a>,
        claimant: &'a Workload,
        demand: &Demand,
    ) -> Self {
        Self {
            state,
            view,
            claimant,
            replacement: demand.is_replacement.then_some(demand.priority),
            spare: RefCell::default(),
        }
    }

    /// Returns an agent's candidates in the order of eviction: borrowers, then lowest priority, then smallest gang, then
    /// largest, then youngest.
    pub(super) fn on(
        &self,
        agent: &Agent,
        filter: impl Fn(&Candidate<'a>) -> bool,
    ) -> Vec<Candidate<'a>> {
        let mut found: Vec<Candidate<'a>> = Vec::new();
        for task in agent.tasks.iter().filter_map(|it| self.view.cluster.tasks.get(it)) {
            let group =
                found.iter_mut().find(|it| task.grouped && it.tasks[0].launched == task.launched);
            match (group, self.candidate(task).filter(&filter)) {
                (_, None) => {}
                (Some(group), Some(_)) => group.tasks.push(task),
                (None, Some(candidate)) => found.push(candidate),
            }
        }
        for candidate in &mut found {
            for task in &candidate.tasks {
                candidate
                    .resources
                    .add_all(&task.resources.filtered(|resource| !resource.revocable));
            }
        }
        let total = Quantities::of(&agent.firm());
        found.sort_by_cached_key(|it| {
            let millionths = (Quantities::of(&it.resources).share_of(&total) * 1e6) as u64;
            (it.rank(), it.priority, it.peers, Reverse(millionths), Reverse(it.tasks[0].launched))
        });
        found
    }

    fn candidate(&self, task: &'a Task) -> Option<Candidate<'a>> {
        let is_borrower =
            self.state.is_borrower(&task.key) && !crate::planted("BorrowerNotEvicted");
        let mut ground = is_borrower.then_some(Ground::Borrowed);
        let mut priority =
            self.state.preemptible_priority(&task.role).or(is_borrower.then_some(0))?;
        let is_kept = task
            .resources
            .iter()
            .any(|it| it.volume_id().is_some() || it.revocable && !is_borrower);
        if is_kept
            || task.kill.is_some()
            || task.state.is_terminal()
            || task.state == TaskState::Unreachable
        {
            return None;
        }
        let (mut serving, mut peers) = (None, 0);
        let is_own = Some(task.key.framework) == self.state.framework;
        match self.state.owners.get(&task.key.task).filter(|_| is_own) {
            Some(owner) if owner.workload() == *self.claimant => return None,
            Some(Owner::Attempt(job, run, _)) => {
                let spec = self.state.spec_of_run(job, *run)?;
                priority = spec.task.priority;
                ground =
                    ground.or((self.replacement == Some(priority)).then_some(Ground::Replacement));
                peers = if spec.policy.is_gang { spec.count.saturating_sub(1) as usize } else { 0 };
            }
            Some(Owner::Instance(..)) => {
                let (service, instance) = self.state.instance_of(&task.key.task)?;
                if instance.stopping.is_some()
                    || instance.reservation.is_some()
                    || service.current.scale == Scale::PerAgent
                    || crate::members::belongs(self.state, service)
                {
                    return None;
                }
                priority = service.current.spec.priority;
                serving = Some(&**service);
            }
            None => {}
        }
        Some(Candidate {
            tasks: vec![task],
            role: &task.role,
            priority,
            ground,
            resources: Resources::default(),
            serving,
            peers,
        })
    }

    /// Returns whether the service of the last candidate keeps its minimum without the chosen ones.
    pub(super) fn can_spare(&self, chosen: &[Candidate<'a>]) -> bool {
        let Some(service) = chosen.last().and_then(|it| it.serving) else { return true };
        let evicted = chosen.iter().filter(|it| it.serving.is_some_and(|it| it.id == service.id));
        evicted.count()
            <= *self
                .spare
                .borrow_mut()
                .entry(&service.id)
                .or_insert_with(|| self.count_spare(service))
    }

    fn count_spare(&self, service: &Service) -> usize {
        let Scale::Count(count) = service.current.scale else { return 0 };
        if doubtful_until(self.state, self.view, service).is_some() {
            return 0;
        }
        let (floor, _) = service.current.spec.update.limits(count as usize, false);
        let is_serving = |it: &Instance| {
            let mut tasks =
                it.tasks.iter().filter_map(|it| self.state.task(self.view.cluster, &it.id));
            it.is_ready()
                && it.silence.is_none()
                && self.view.cluster.agents.get(&it.agent).is_some_and(|it| it.session().is_some())
                && tasks.any(|it| it.state == TaskState::Running && it.kill.is_none())
        };
        service.instances.values().filter(|it| is_serving(it)).count().saturating_sub(floor)
    }

    pub(super) fn commit(&mut self, victims: &[Candidate<'a>]) {
        for service in victims.iter().filter_map(|it| it.serving) {
            self.spare.get_mut().entry(&service.id).and_modify(|it| *it = it.saturating_sub(1));
        }
    }
}
