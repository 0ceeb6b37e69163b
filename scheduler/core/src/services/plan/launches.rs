//! Decides how many instances a service launches, of which version, and where they may run.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::AgentId;

use super::{Hold, Planner};
use crate::model::{Scale, Version, Workload};
use crate::placement::{Demand, explain};
use crate::services::replicas::{predecessors, send_home};
use crate::services::sidecars::{network_owner, owner_id, site_of_sidecars};
use crate::services::stateful::{self, DataHold, Launches};
use crate::services::survey::{Member, Standing, is_replaced_in_place};
use crate::services::versions::{is_replacing, is_rescaled, replaces_outdated};
use crate::volumes::latecomers::is_latecomer;
use crate::volumes::rehearsal::is_withheld;
use crate::volumes::site;

impl Planner<'_> {
    pub(super) fn plan_launches(
        &mut self,
        desired: usize,
        ceiling: usize,
        canaries: Option<usize>,
        vacant: Option<BTreeSet<AgentId>>,
    ) {
        let (current, outdated) =
            (self.standing(Standing::Current), self.standing(Standing::Outdated));
        let existing = self.count(|it| !matches!(it.standing, Standing::Lost | Standing::Stopped));
        let is_evacuating =
            self.members.iter().any(|it| matches!(it.standing, Standing::Evacuating(_)));
        let previous =
            canaries.and_then(|_| self.service.versions.get(&self.service.rollout?.previous?));
        let mut version = self.target;
        let missing = if is_replaced_in_place(self.service, self.target) {
            // An instance that cannot be stopped must not keep the others from restarting.
            let room = (desired + self.count(Member::is_stranded)).saturating_sub(existing);
            let missing = desired
                .saturating_sub(existing)
                .max(room.min(stateful::returning(self.view, self.service, &self.members).len()));
            let missing = vacant.as_ref().map_or(missing, BTreeSet::len);
            match canaries.zip(previous) {
                Some((canaries, _)) if current < canaries => missing.min(canaries - current),
                Some((_, previous)) => {
                    version = previous;
                    missing
                }
                None => missing,
            }
        } else if let Some((canaries, previous)) = canaries.zip(previous) {
            // Until the promotion, the previous version keeps its capacity.
            let kept = match previous.scale {
                Scale::Count(count) if !is_rescaled(self.target) => desired.min(count as usize),
                _ => desired,
            };
            let paused = outdated.max(kept) + current.max(canaries) + usize::from(is_evacuating);
            let room = ceiling.max(paused).saturating_sub(existing);
            // Canaries go first, because they may correct a version that cannot run.
            if current < canaries && !(outdated < kept && self.fits_only(previous)) {
                room.min(canaries - current)
            } else {
                version = previous;
                room.min(kept.saturating_sub(outdated))
            }
        } else {
            let awaited = predecessors(self.view, self.service, version, &self.members);
            let missing = desired.saturating_sub(current + awaited);
            let is_updating = self.service.active_rollout().is_some()
                || replaces_outdated(self.service) && self.count(|member| !member.is_new) > 0;
            let ceiling = match (is_updating, is_evacuating) {
                (true, _) => ceiling,
                (false, true) => ceiling.max(desired + 1),
                (false, false) => usize::MAX,
            };
            if missing > 0 && existing >= ceiling {
                self.plan.hold = Some(Hold::Ceiling(ceiling));
            }
            missing.min(ceiling.saturating_sub(existing))
        };
        self.launch(
            version,
            self.plan.ended.limit(missing, desired.saturating_sub(current)),
            vacant,
        );
    }

    /// Returns whether an agent can take an instance of `previous` now, and none can take a canary.
    fn fits_only(&mut self, previous: &Version) -> bool {
        self.timer.reached(self.view.now.after_ms(stateful::RECHECK_MS));
        let fits = |version: &Version| {
            let demand = self.demand(version, Launches { fresh: 1, ..Launches::default() }, None);
            let explanation = explain(self.state, self.view, &demand);
            explanation.suitable > 0 && explanation.limit.is_none()
        };
        !fits(self.target) && fits(previous)
    }

    fn launch(
        &mut self,
        version: &Arc<Version>,
        mut missing: usize,
        mut vacant: Option<BTreeSet<AgentId>>,
    ) {
        self.plan.waiting = missing;
        if missing == 0 {
            return;
        }
        if is_withheld(self.state, &version.spec.template, version.at) {
            return self.hold_for(Some(DataHold::Rehearsal));
        }
        if is_latecomer(self.state, &self.service.id, &version.spec.template) {
            return self.hold_for(Some(DataHold::Transfer));
        }
        if let Some(until) = self.service.backoff.and_then(|it| it.pending(self.view.now)) {
            self.timer.reached(until);
            self.plan.hold = Some(Hold::Backoff(until));
            return;
        }
        if let Some(id) = owner_id(&self.service.id, &version.spec) {
            let Some(owner) = network_owner(self.state, self.view, &self.service.id, &version.spec)
            else {
                self.plan.absent_owner = Some(id);
                return;
            };
            // The successor takes over the ports and the container of an instance that stops on that agent.
            if self.count(|it| it.standing == Standing::Leaving && it.instance.agent == owner.agent)
                > 0
            {
                return;
            }
            (missing, vacant) = (1, Some(BTreeSet::from([owner.agent])));
        }
        let mut launches =
            stateful::launches(self.state, self.view, self.service, version, missing);
        self.hold_for(launches.hold);
        if launches.fresh > 0
            && version.spec.lifecycle.members.as_ref().is_some_and(|it| it.ordered)
        {
            let is_starting = |it: &Member<'_>| it.standing == Standing::Current && !it.is_serving;
            launches.fresh =
                usize::from(launches.pinned.is_empty() && self.count(is_starting) == 0);
            self.plan.hold = self.plan.hold.or((launches.fresh == 0).then_some(Hold::StartOrder));
        }
        let mut demand = self.demand(version, launches, vacant);
        if self.service.dormant.is_some() {
            let hold = send_home(
                (self.state, self.view),
                (self.service, &**version),
                &self.members,
                &mut demand,
            );
            self.hold_for(hold);
            // Whether a replica can return changes with its agent.
            self.timer.reached(self.view.now.after_ms(stateful::RECHECK_MS));
        }
        self.plan.launch = (!demand.is_empty()).then(|| (version.clone(), demand));
    }

    fn demand(
        &self,
        version: &Version,
        launches: Launches,
        agents: Option<BTreeSet<AgentId>>,
    ) -> Demand {
        let needs = &version.spec.needs;
        let mut demand = Demand::new(needs.clone(), version.spec.priority, launches.fresh);
        (demand.pinned, demand.agents) = (launches.pinned, agents);
        demand.workload = Some(Workload::Service(self.service.id.clone()));
        demand.is_replacement = is_replacing(self.service, version);
        demand.avoidance.excluded.extend(self.service.shutdowns.keys());
        demand.requirements = crate::placement::Requirement::of(&version.spec);
        demand.require_network(self.state, &version.spec.template);
        demand.site = site(self.state, self.view, &version.spec)
            .or_else(|| site_of_sidecars(self.state, self.view, &self.service.id, &version.spec));
        if let Some(moving) =
            self.state.moves.get(&self.service.id).filter(|_| self.service.rollout.is_none())
        {
            (demand.moved, demand.agents) =
                (Some(moving.instance), Some(BTreeSet::from([moving.to])));
            demand.is_replacement = false;
        }
        // As in Marathon, instances of other definitions do not constrain the placement.
        let peers = self.members.iter().filter(|it| {
            it.standing != Standing::Lost
                && (needs.is_stateful() || !self.service.is_outdated(it.instance, version))
        });
        for peer in peers.filter(|_| version.scale != Scale::PerAgent) {
            let leaving = !matches!(
                peer.standing,
                Standing::Current | Standing::Outdated | Standing::Stopped
            );
            demand.spread.add(self.view, needs, peer.instance.agent, leaving);
        }
        demand
    }
}
