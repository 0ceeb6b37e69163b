//! Names the quota or offer filter behind a verdict, with its amounts and the entry that set it.

use std::collections::BTreeMap;
use std::fmt;

use statemachine::allocator::{Obstacle, Question, Verdict};
use statemachine::offer::{Constraint, Group, Predicate, Selector, refusal_ms};
use statemachine::quota::{Amounts, Bound, counts};
use statemachine::resources::{Name, Quantities, Scalar, amount_of};
use statemachine::{AgentId, Context, Principal, Role, State, Time};

/// Maximum number of quotas or offers that one message lists.
const LISTED_MAX: usize = 3;

/// A setting that can withhold offers from a framework.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    /// The quota of a role.
    Quota(Role),
    /// The weight of a role.
    Weight(Role),
    /// The framework's offer filter for a role and an agent, with its expiry time.
    Filter(Role, AgentId, Time),
    /// The framework's offer constraints.
    Constraints,
}

/// The journal record that created a [`Setting`].
#[derive(Clone, Debug)]
pub struct Origin {
    pub index: u64,
    pub principal: Option<Principal>,
    /// Whether the record rescinded offers. A filter in such a record was installed by an operator call.
    pub rescinded: bool,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(principal) = &self.principal {
            write!(f, "by {principal} ")?;
        }
        write!(f, "at entry {}", self.index)
    }
}

/// Builds the messages of one explanation.
pub(super) struct Causes<'a, F> {
    state: &'a State,
    context: &'a Context,
    question: &'a Question,
    consumption: BTreeMap<&'a str, Quantities>,
    find_origin: F,
    /// Quota messages by role and verdict name; they are the same for every agent.
    cached: BTreeMap<(Role, &'static str), String>,
}

/// A role's consumption of one resource, against a guarantee or a limit.
struct Usage<'a> {
    role: &'a Role,
    name: &'a Name,
    consumed: Scalar,
    quota: Scalar,
}

impl<'a, F: FnMut(&Setting) -> Option<Origin>> Causes<'a, F> {
    pub(super) fn new(
        state: &'a State,
        context: &'a Context,
        question: &'a Question,
        find_origin: F,
    ) -> Self {
        let (consumption, cached) = (state.consumption(), BTreeMap::new());
        Self { state, context, question, consumption, find_origin, cached }
    }

    pub(super) fn message(&mut self, role: &Role, agent: AgentId, verdict: &Verdict) -> String {
        let summary = verdict.words(self.state, self.question.framework, self.context.now);
        let key = (role.clone(), verdict.name());
        if let Some(message) = self.cached.get(&key) {
            return message.clone();
        }
        let message = match verdict {
            Verdict::Refused(until) => {
                return summary + &self.filter(role, agent, *until) + &self.caps(role, agent);
            }
            Verdict::Unfit(Obstacle::TooLittle) => return summary + &self.shortfall(role, agent),
            Verdict::Bound(Bound::Limit) => self.list(&self.binding_limits(role), "limit"),
            Verdict::Bound(Bound::Guarantees) => {
                format!("{summary}: {}", self.list(&self.unmet_guarantees(role), "guarantee"))
            }
            Verdict::Unfit(Obstacle::Constraints) => summary + &self.constraints(role),
            Verdict::Offered(_)
            | Verdict::Next
            | Verdict::Drawn
            | Verdict::OthersFirst(_)
            | Verdict::Inactive(_)
            | Verdict::Unfit(_)
            | Verdict::Reserved(_)
            | Verdict::Taken(_)
            | Verdict::Used(_) => return summary,
        };
        self.cached.insert(key, message.clone());
        message
    }

    /// Returns which of CPUs and memory, which every task needs, have an exhausted limit or an unmet guarantee.
    pub(super) fn exhausted(&self) -> Vec<Name> {
        let limits = self.usages(Bound::Limit).into_iter().filter(|it| it.consumed >= it.quota);
        let guarantees = self.usages(Bound::Guarantees);
        let unmet = guarantees.into_iter().filter(|it| it.consumed < it.quota);
        let names: Vec<_> = limits.chain(unmet).map(|it| it.name).collect();
        [Name::Cpus, Name::Mem].into_iter().filter(|name| names.contains(&name)).collect()
    }

    /// Names the limits that make the role's offers smaller than the agent's free resources. A framework may have
    /// declined for that reason.
    fn caps(&mut self, role: &Role, agent: AgentId) -> String {
        let Some(agent) = self.state.agents.get(&agent) else { return String::new() };
        let mut limits = self.usages(Bound::Limit);
        limits.retain(|limit| role.is_within(limit.role));
        if limits.is_empty() || !self.question.needs.is_empty() {
            return String::new();
        }
        let free = agent.total.without(&agent.used).without(&agent.offered);
        limits.retain(|limit| {
            let counted = free.iter().filter(|it| it.role().is_none() && !it.revocable);
            amount_of(counted, limit.name).0 > (limit.quota.0 - limit.consumed.0).max(0)
        });
        if limits.is_empty() {
            return String::new();
        }
        format!("; offers are capped because {}", self.list(&limits, "limit"))
    }

    /// Returns the question's needs and the offer minimums, each as a list of alternatives.
    fn requirements(&self, role: &Role) -> [&'a [Amounts]; 2] {
        let framework = self.state.frameworks.get(&self.question.framework);
        let minimums = framework.and_then(|it| it.description.minimums.get(role));
        let minimums = minimums.unwrap_or(&self.context.settings.offer_minimums);
        [std::slice::from_ref(&self.question.needs), minimums]
    }

    /// Names the resources that an agent has too little of.
    fn shortfall(&self, role: &Role, agent: AgentId) -> String {
        let Some(agent) = self.state.agents.get(&agent) else { return String::new() };
        let regular = || agent.total.iter().filter(|it| !it.revocable);
        let open = || regular().filter(|it| it.role().is_none_or(|it| role.is_within(it)));
        let short = |(name, required): (&Name, &Scalar)| {
            let present = amount_of(open(), name);
            (present < *required).then(|| format!("{present} of {required} {name}"))
        };
        for (alternatives, kind) in
            self.requirements(role).into_iter().zip(["needed", "that an offer requires"])
        {
            let lists: Vec<Vec<_>> =
                alternatives.iter().map(|it| it.iter().filter_map(short).collect()).collect();
            if !lists.is_empty() && !lists.iter().any(Vec::is_empty) {
                return format!(": it has {} {kind}", lists.concat().join(", "));
            }
        }
        String::new()
    }

    /// Lists the role's offer constraints and the call that set them.
    fn constraints(&mut self, role: &Role) -> String {
        let framework = self.state.frameworks.get(&self.question.framework);
        let groups = framework.and_then(|it| it.constraints.0.get(role)).map_or(&[][..], |it| it);
        let all =
            |group: &Group| group.iter().map(constraint_text).collect::<Vec<_>>().join(" and ");
        let mut parts: Vec<_> = groups.iter().take(LISTED_MAX).map(all).collect();
        if groups.len() > LISTED_MAX {
            parts.push(format!("{} more", groups.len() - LISTED_MAX));
        }
        let origin = (self.find_origin)(&Setting::Constraints);
        let origin = origin.map_or_default(|origin| format!(", set {origin}"));
        format!(": {}{origin}", parts.join(", or "))
    }

    fn filter(&mut self, role: &Role, agent: AgentId, until: Time) -> String {
        // An operator's operation always installs a filter of the default length.
        let is_long = Some(until.since_ms(self.context.now)) > refusal_ms(None, self.context);
        match (self.find_origin)(&Setting::Filter(role.clone(), agent, until)) {
            Some(origin) if origin.rescinded => {
                format!(": an operator call {origin} rescinded the offer")
            }
            Some(origin) => {
                format!(": the framework declined these resources at entry {}", origin.index)
            }
            None if is_long => ": the framework declined these resources".into(),
            None => String::new(),
        }
    }

    fn usages(&self, bound: Bound) -> Vec<Usage<'a>> {
        let mut usages = Vec::new();
        for (role, quota) in &self.state.quotas {
            let amounts = if bound == Bound::Limit { &quota.limits } else { &quota.guarantees };
            for (name, quota) in amounts {
                let consumed = self.consumption.get(&**role).map_or(Scalar(0), |it| it.get(name));
                usages.push(Usage { role, name, consumed, quota: *quota });
            }
        }
        usages
    }

    /// Returns the limits that leave less than the question needs, or else less than a minimal offer.
    fn binding_limits(&self, role: &Role) -> Vec<Usage<'a>> {
        let mut limits = self.usages(Bound::Limit);
        limits.retain(|limit| role.is_within(limit.role));
        for required in self.requirements(role) {
            let binds = |limit: &Usage<'_>| {
                let mut amounts = required.iter().filter_map(|amounts| amounts.get(limit.name));
                amounts.any(|amount| limit.quota.0 - limit.consumed.0 < amount.0)
            };
            if limits.iter().any(binds) {
                limits.retain(binds);
                break;
            }
        }
        limits
    }

    /// Returns the unmet guarantees, those of other roles and of the needed resources first.
    fn unmet_guarantees(&self, role: &Role) -> Vec<Usage<'a>> {
        let mut unmet = self.usages(Bound::Guarantees);
        unmet.retain(|it| it.consumed < it.quota);
        unmet.sort_by_key(|it| {
            (role.is_within(it.role), !self.question.needs.contains_key(it.name))
        });
        unmet
    }

    /// Names the outstanding offers that are part of a role's consumption of a resource.
    fn unanswered(&self, role: &Role, name: &Name) -> String {
        let (mut sum, mut offers) = (0_i64, Vec::new());
        for offer in self.state.offers.values().filter(|offer| offer.role.is_within(role)) {
            let amount = amount_of(offer.resources.iter().filter(|it| counts(it)), name);
            if amount.0 > 0 {
                sum = sum.saturating_add(amount.0);
                offers.push(offer);
            }
        }
        if offers.is_empty() {
            return String::new();
        }
        let mut parts = Vec::new();
        for offer in offers.iter().take(LISTED_MAX) {
            let holder = self.state.frameworks.get(&offer.framework).map_or("", |it| &*it.wire_id);
            parts.push(format!("{} to framework {holder}", self.state.offer_text(offer.id)));
        }
        if offers.len() > LISTED_MAX {
            parts.push(format!("and {} more", offers.len() - LISTED_MAX));
        }
        format!(" ({} of it in unanswered offers: {})", Scalar(sum), parts.join(", "))
    }

    fn list(&mut self, usages: &[Usage<'_>], kind: &str) -> String {
        let mut parts = Vec::new();
        for &Usage { role, name, consumed, quota } in usages.iter().take(LISTED_MAX) {
            let origin = (self.find_origin)(&Setting::Quota(role.clone()));
            let origin = origin.map_or_default(|origin| format!(", set {origin}"));
            let offers = self.unanswered(role, name);
            parts.push(format!(
                "role '{role}' consumes {consumed} of its {kind} of {quota} {name}{origin}{offers}"
            ));
        }
        if usages.len() > LISTED_MAX {
            parts.push(format!("and {} more", usages.len() - LISTED_MAX));
        }
        parts.join("; ")
    }
}

fn constraint_text(constraint: &Constraint) -> String {
    let subject = match &constraint.selector {
        Selector::Attribute(name) => &**name,
        Selector::Hostname => "hostname",
        Selector::Region => "region",
        Selector::Zone => "zone",
    };
    match &constraint.predicate {
        Predicate::Exists => format!("{subject} must exist"),
        Predicate::NotExists => format!("{subject} must not exist"),
        Predicate::TextEquals(text) => format!("{subject} must be '{text}'"),
        Predicate::TextNotEquals(text) => format!("{subject} must not be '{text}'"),
        Predicate::TextMatches(it) => format!("{subject} must match '{}'", it.as_str()),
        Predicate::TextNotMatches(it) => format!("{subject} must not match '{}'", it.as_str()),
    }
}
