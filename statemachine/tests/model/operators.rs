//! The model of operator commands.

use statemachine::{AgentId, FrameworkId, OfferId};

use crate::amounts::{Amounts, Kind};
use crate::messages::Message;
use crate::model::{Link, Model, OFFER_TIMEOUT_MS, Offer, Outcome, is_within};
use crate::offers::Conversion;

/// The default duration of an offer filter.
const REFUSE_DEFAULT_MS: u64 = 5_000;

impl Model {
    pub(crate) fn mark_gone(&mut self, id: AgentId) -> Outcome {
        if self.gone.contains_key(&id) {
            return Ok(());
        }
        if !self.agents.contains_key(&id) {
            return Err("AgentUnknown");
        }
        self.mark_agent_gone(id);
        Ok(())
    }

    pub(crate) fn deactivate(&mut self, id: AgentId) -> Outcome {
        let Some(agent) = self.agents.get_mut(&id) else { return Err("AgentUnknown") };
        agent.is_deactivated = true;
        self.rescind_agent(id);
        Ok(())
    }

    pub(crate) fn reactivate(&mut self, id: AgentId) -> Outcome {
        let Some(agent) = self.agents.get_mut(&id) else { return Err("AgentUnknown") };
        if !agent.is_deactivated {
            return Err("Invalid");
        }
        agent.is_deactivated = false;
        agent.drain = None;
        Ok(())
    }

    pub(crate) fn drain(&mut self, id: AgentId, marks_gone: bool) -> Outcome {
        let Some(agent) = self.agents.get_mut(&id) else { return Err("AgentUnknown") };
        if self.machines.contains_key(&agent.machine) {
            return Err("Invalid");
        }
        if agent.drain == Some((marks_gone, false)) {
            return Ok(());
        }
        agent.is_deactivated = true;
        agent.drain = Some((marks_gone, false));
        self.rescind_agent(id);
        for name in self.tasks_on(id) {
            if !self.tasks[&name].state.is_terminal() {
                self.direct(id, Message::Kill(name.0, name.1));
            }
        }
        Ok(())
    }

    /// Rescinds offers, oldest first, while they keep a role above its limit.
    pub(crate) fn rescind_quota_conflicts(&mut self) {
        for id in self.offers.keys().copied().collect::<Vec<_>>() {
            let offer = &self.offers[&id];
            let mut above = self.limits.iter().filter(|(above, _)| is_within(&offer.role, above));
            let passes = above.any(|(above, limit)| self.consumption(above, None) > *limit);
            if passes && offered(offer) > 0 {
                self.rescind(id);
            }
        }
    }

    pub(crate) fn limit(&mut self, role: &str, limit: Option<i64>, is_forced: bool) -> Outcome {
        let before = self.limits.get(role).copied();
        match limit {
            Some(limit) => self.limits.insert(role.into(), limit),
            None => self.limits.remove(role),
        };
        let below = self.offers.values().filter(|offer| is_within(&offer.role, role));
        let used = self.consumption(role, None) - below.map(offered).sum::<i64>();
        let is_low = limit.is_some_and(|limit| used > limit) && !is_forced;
        let is_nested = self.limits.iter().all(|(role, limit)| {
            let above = self.limits.iter().filter(|(above, _)| is_within(role, above));
            above.map(|(_, above)| above).all(|above| limit <= above)
        });
        if is_low || !is_nested {
            match before {
                Some(before) => self.limits.insert(role.into(), before),
                None => self.limits.remove(role),
            };
            return Err("Invalid");
        }
        if before == limit {
            return Ok(());
        }
        self.rescind_quota_conflicts();
        Ok(())
    }

    pub(crate) fn weigh(&mut self, role: &str, weight: u64) {
        if self.weights.insert(role.into(), weight) == Some(weight) {
            return;
        }
        let mut roles = self.frameworks.values().flat_map(|framework| &framework.roles);
        if roles.any(|it| is_within(it, role)) {
            self.offers
                .keys()
                .copied()
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|it| self.rescind(it));
        }
    }

    /// Replaces the schedule with these machines and this start time.
    pub(crate) fn schedule(&mut self, machines: &[u8], start: i64) -> Outcome {
        let is_missing = |machine: &u8| !machines.contains(machine);
        if self.machines.iter().any(|(machine, (_, is_down))| *is_down && is_missing(machine)) {
            return Err("Invalid");
        }
        let is_down = |it: &u8| self.machines.get(it).is_some_and(|(_, is_down)| *is_down);
        let next = machines.iter().map(|machine| (*machine, (start, is_down(machine))));
        self.reschedule(next.collect());
        Ok(())
    }

    fn reschedule(&mut self, next: std::collections::BTreeMap<u8, (i64, bool)>) {
        let before = std::mem::replace(&mut self.machines, next);
        let start = |of: &std::collections::BTreeMap<u8, (i64, bool)>, machine: u8| {
            of.get(&machine).map(|(start, _)| *start)
        };
        let changed = self.agents.iter().filter(|(_, agent)| {
            start(&before, agent.machine) != start(&self.machines, agent.machine)
        });
        for agent in changed.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.rescind_agent(agent);
            self.rescind_inverse_offers(agent);
        }
    }

    pub(crate) fn bring_down(&mut self, machine: u8) -> Outcome {
        match self.machines.get_mut(&machine) {
            Some((_, is_down)) if !*is_down => *is_down = true,
            _ => return Err("Invalid"),
        }
        let present = self.agents.iter();
        let present = present.filter(|(_, it)| it.machine == machine && !it.is_unreachable);
        for agent in present.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.direct(agent, Message::Leave);
            self.remove_agent(agent);
        }
        Ok(())
    }

    pub(crate) fn bring_up(&mut self, machine: u8) -> Outcome {
        if !self.machines.get(&machine).is_some_and(|(_, is_down)| *is_down) {
            return Err("Invalid");
        }
        let mut next = self.machines.clone();
        next.remove(&machine);
        self.reschedule(next);
        Ok(())
    }

    /// Makes inverse offers to frameworks on scheduled machines that have none outstanding.
    pub(crate) fn make_inverse_offers(&mut self, only: Option<AgentId>) {
        let agents = self.agents.iter().filter(|(id, agent)| {
            let is_there = !matches!(agent.link, Link::Down(_)) && !agent.is_unreachable;
            is_there && only.is_none_or(|only| only == **id)
        });
        let concerned =
            agents.filter_map(|(id, it)| Some((*id, self.machines.get(&it.machine)?.0)));
        for (agent, start) in concerned.collect::<Vec<_>>() {
            for framework in self.frameworks.keys().copied().collect::<Vec<_>>() {
                let is_there = !matches!(self.frameworks[&framework].link, Link::Down(_));
                let (is_awaited, until) =
                    self.inverse.get(&(agent, framework)).copied().unwrap_or_default();
                let is_due = until.map_or(!is_awaited, |until| until <= self.now);
                if is_there && is_due && self.holds_on(framework, agent) {
                    if is_awaited {
                        self.send(framework, Message::InverseOfferRescinded(agent));
                    }
                    self.inverse
                        .insert((agent, framework), (true, Some(self.now + OFFER_TIMEOUT_MS)));
                    self.send(framework, Message::InverseOffered(agent, start));
                }
            }
        }
    }

    fn holds_on(&self, framework: FrameworkId, agent: AgentId) -> bool {
        let mut tasks = self.tasks.iter();
        tasks.any(|(name, it)| name.0 == framework && it.agent == agent && it.holds())
            || self.executors.keys().any(|name| name.0 == agent && name.1 == framework)
            || self.offers.values().any(|it| it.framework == framework && it.agent == agent)
    }

    /// Handles a response to an inverse offer.
    pub(crate) fn answer_inverse(
        &mut self,
        id: FrameworkId,
        agent: AgentId,
        refuse_ms: Option<u64>,
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        let until = refuse_ms.map(|refuse_ms| self.now + refuse_ms);
        if let Some(inverse) = self.inverse.get_mut(&(agent, id)).filter(|inverse| inverse.0) {
            *inverse = (false, until);
        }
        Ok(())
    }

    /// Applies an operator's operation, rescinding conflicting offers oldest first.
    pub(crate) fn operate(&mut self, id: AgentId, conversion: &Conversion) -> Outcome {
        if !self.agents.get(&id).is_some_and(crate::model::Agent::is_reachable) {
            return Err("Invalid");
        }
        let Some((consumed, produced)) = self.plan(id, conversion) else { return Err("Invalid") };
        let mut free = self.free(id);
        let mut rescinded: Vec<OfferId> = Vec::new();
        for (offer, held) in self.offers.iter().filter(|(_, offer)| offer.agent == id) {
            if !free.covers(&consumed) {
                free.add(&held.amounts);
                rescinded.push(*offer);
            }
        }
        if !free.covers(&consumed) {
            return Err("Conflict");
        }
        let mut after = self.clone();
        after.offers.retain(|offer, _| !rescinded.contains(offer));
        after.convert_total(id, &consumed, &produced);
        let before = self.consumptions(None);
        // Offers are rescinded to keep a role within its limit.
        while let Some(role) = self.passing(&before, &after.consumptions(None)) {
            let Some(offer) = after.oldest_within(role) else { return Err("Conflict") };
            after.offers.remove(&offer);
            rescinded.push(offer);
        }
        for offer in rescinded {
            let held = self.offers[&offer].clone();
            self.rescind(offer);
            let client = (held.framework, held.role);
            self.refuse(client, held.agent, held.amounts, Some(REFUSE_DEFAULT_MS));
        }
        self.convert_total(id, &consumed, &produced);
        let total = self.agents[&id].total.clone();
        self.direct(id, Message::Total(total));
        Ok(())
    }

    /// Returns what a conversion consumes and produces; none if it is invalid.
    pub(crate) fn plan(&self, id: AgentId, conversion: &Conversion) -> Option<(Amounts, Amounts)> {
        let agent = self.agents.get(&id).filter(|agent| agent.is_reachable())?;
        let (Conversion::Reserve(named)
        | Conversion::Unreserve(named)
        | Conversion::Create(named)
        | Conversion::Destroy(named)) = conversion;
        let all = |rule: &dyn Fn(&Kind) -> bool| named.0.keys().all(rule);
        let is_reserved = |kind: &Kind| !kind.roles.is_empty();
        let refines = |kind: &Kind| {
            let mut pairs = kind.roles.windows(2);
            pairs.all(|pair| pair[0] != pair[1] && is_within(&pair[1], &pair[0]))
        };
        let owner = named.0.keys().next()?.roles.last().cloned();
        let is_known = |kind: &Kind| {
            let held = agent.total.0.keys();
            held.clone().any(|it| it.volume == kind.volume && it.roles.last() == kind.roles.last())
        };
        let used = self.used(id);
        let is_valid = match conversion {
            Conversion::Reserve(_) => {
                all(&|kind| is_reserved(kind) && refines(kind) && kind.volume.is_none())
            }
            Conversion::Unreserve(_) => all(&|kind| is_reserved(kind) && kind.volume.is_none()),
            Conversion::Create(_) => all(&|kind| {
                let is_new = kind.volume.is_some() && !is_known(kind);
                is_new
                    && is_reserved(kind)
                    && kind.name == "disk"
                    && kind.roles.last() == owner.as_ref()
            }),
            Conversion::Destroy(_) => {
                all(&|kind| kind.volume.is_some() && !used.0.contains_key(kind))
                    && agent.total.covers(named)
            }
        };
        let undone = |kind: &Kind| match conversion {
            Conversion::Reserve(_) | Conversion::Unreserve(_) => kind.unreserved(),
            Conversion::Create(_) | Conversion::Destroy(_) => kind.with_volume(None),
        };
        let other = named.map_kinds(undone);
        let makes = matches!(conversion, Conversion::Reserve(_) | Conversion::Create(_));
        is_valid.then(|| if makes { (other, named.clone()) } else { (named.clone(), other) })
    }

    /// Converts a part of an agent's total, and returns the previous total.
    pub(crate) fn convert_total(
        &mut self,
        id: AgentId,
        consumed: &Amounts,
        produced: &Amounts,
    ) -> Amounts {
        let before = self.agents[&id].total.clone();
        let mut total = before.clone();
        total.take(consumed);
        total.add(produced);
        self.set_total(id, total);
        before
    }

    pub(crate) fn set_total(&mut self, id: AgentId, total: Amounts) {
        if let Some(agent) = self.agents.get_mut(&id) {
            agent.total = total;
        }
    }
}

/// Returns the CPUs of an offer that count against limits.
fn offered(offer: &Offer) -> i64 {
    offer.amounts.only(|kind| kind.roles.is_empty()).amount("cpus")
}
