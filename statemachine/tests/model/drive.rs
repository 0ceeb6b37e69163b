//! Runs one generated call against the state machine and the model, and compares the results.

use std::collections::BTreeSet;
use std::fmt::Debug;

use statemachine::testing::World;
use statemachine::{AgentId, Command, FrameworkId, OfferId, Rejection, Reply, Session};

use crate::call::Call;
use crate::compare::compare;
use crate::messages;
use crate::model::{Link, Model, OFFER_TIMEOUT_MS, Outcome};

/// The roles of frameworks and quotas.
pub(crate) const ROLES: [&str; 4] = ["a", "a/x", "b", "b/y/z"];
/// The maximum number of frameworks, and of agents.
const CLIENTS_MAX: usize = 4;

/// The state machine and the model, side by side.
pub(crate) struct Pair {
    pub(crate) real: World,
    pub(crate) model: Model,
    /// A counter that makes status update UUIDs unique.
    pub(crate) updates: u64,
}

impl Pair {
    /// Creates an empty cluster with a leader and an offer timeout of two minutes.
    pub(crate) fn new() -> Self {
        let mut real = World::new();
        real.settings.offer_timeout_ms = Some(OFFER_TIMEOUT_MS);
        let model = Model { now: real.now.0, elected_at: real.now.0, ..Model::default() };
        Self { real, model, updates: 0 }
    }

    /// Runs one call, or skips it if it is not applicable.
    ///
    /// # Panics
    /// Panics if the state machine and the model differ.
    pub(crate) fn act(&mut self, call: &Call) {
        let before = self.model.clone();
        self.real.sent();
        let state = self.real.state.clone();
        let done = self.dispatch(call);
        let Some((real, model)) = done else { return };
        assert_eq!(real.as_ref().err().map(name_of), model.err().map(str::to_owned), "{call:?}");
        if model.is_ok() {
            self.model.finish_drains();
        }
        self.model.messages.sort();
        let expected = std::mem::take(&mut self.model.messages);
        assert_eq!(messages::read(&self.real.sent(), &state), expected, "messages after {call:?}");
        self.note_wire_ids();
        self.note_launches();
        compare(&self.real.state, &self.model);
        self.check_limits(&before, call);
    }

    fn dispatch(&mut self, call: &Call) -> Option<(Result<Reply, Rejection>, Outcome)> {
        match call {
            Call::Subscribe { .. }
            | Call::Resubscribe { .. }
            | Call::UpdateFramework { .. }
            | Call::FrameworkDisconnect { .. }
            | Call::Teardown { .. }
            | Call::Suppress { .. }
            | Call::Revive { .. } => self.framework_call(call),
            Call::Kill { .. }
            | Call::Report { .. }
            | Call::Acknowledge { .. }
            | Call::Reconcile { .. }
            | Call::ShutdownExecutor { .. }
            | Call::ExecutorExits { .. } => self.task_call(call),
            Call::Allocate { .. } | Call::Accept { .. } | Call::Decline { .. } => {
                self.offer_call(call)
            }
            Call::Register { .. }
            | Call::Reregister { .. }
            | Call::AgentDisconnect { .. }
            | Call::Stopped { .. }
            | Call::Unregister { .. } => self.agent_call(call),
            _ => self.operator_call(call),
        }
    }

    fn note_wire_ids(&mut self) {
        let frameworks = self.real.state.frameworks.iter();
        self.model.wire_ids.extend(frameworks.map(|(id, it)| (*id, it.wire_id.to_string())));
    }

    /// Checks that launch numbers increase, and copies them from the state machine to the model.
    fn note_launches(&mut self) {
        let latest = self.model.tasks.values().map(|task| task.launched).max().unwrap_or(0);
        for (key, task) in &self.real.state.tasks {
            let name = (key.framework, key.task.to_string());
            let Some(known) = self.model.tasks.get_mut(&name) else { continue };
            if known.launched == 0 {
                assert!(task.launched.0 > latest, "launch {} after {latest}", task.launched);
                known.launched = task.launched.0;
            }
            assert_eq!(known.launched, task.launched.0, "launch of {name:?}");
        }
        for (key, executor) in &self.real.state.executors {
            let name = (key.agent, key.framework, key.executor.to_string());
            if let Some(known) = self.model.executors.get_mut(&name) {
                known.launched = executor.launched.0;
            }
        }
    }

    /// Checks that no call raises a role further above its limit, except agent registrations and reports, and quota
    /// updates.
    fn check_limits(&self, before: &Model, call: &Call) {
        let brings =
            matches!(call, Call::Reregister { .. } | Call::Register { .. } | Call::Report { .. });
        if brings || matches!(call, Call::Limit { .. }) {
            return;
        }
        let (then, now) = (before.consumptions(None), self.model.consumptions(None));
        assert!(!self.model.passes(&then, &now), "a limit is exceeded after {call:?}: {now:?}");
    }

    pub(crate) fn ask(&mut self, command: impl Into<Command>) -> Result<Reply, Rejection> {
        self.real.ask(command)
    }

    pub(crate) fn frameworks(&self) -> Vec<FrameworkId> {
        // A removed framework is sometimes picked too.
        let removed = self.model.removed.iter().take(1);
        self.model.frameworks.keys().chain(removed).copied().collect()
    }

    pub(crate) fn agents(&self) -> Vec<AgentId> {
        let unknown = self.model.gone.keys().copied().chain([AgentId(99)]).take(1);
        self.model.agents.keys().copied().chain(unknown).collect()
    }

    pub(crate) fn agent_session(&self, agent: AgentId, is_old: bool) -> Session {
        session_of(self.model.agents.get(&agent).map(|agent| agent.link), is_old)
    }

    /// Picks a framework, usually one with offers.
    pub(crate) fn pick_holder(&self, number: u8) -> Option<FrameworkId> {
        let holders: BTreeSet<FrameworkId> =
            self.model.offers.values().map(|offer| offer.framework).collect();
        let holders: Vec<FrameworkId> = holders.into_iter().collect();
        pick(&holders, number).filter(|_| number < 240).or_else(|| pick(&self.frameworks(), number))
    }

    /// Picks offers: usually distinct ones that this framework can accept together, and sometimes foreign or unknown
    /// ones.
    pub(crate) fn pick_offers(&self, client_number: FrameworkId, numbers: &[u8]) -> Vec<OfferId> {
        let all: Vec<OfferId> = self.model.offers.keys().copied().chain([OfferId(9_999)]).collect();
        let mut own = self.model.offers_of(client_number);
        let mut picked: Vec<OfferId> = Vec::new();
        for number in numbers {
            if *number >= 245 {
                picked.extend(pick(&all, *number));
            } else if let Some(offer) = pick(&own, *number) {
                let place = |id: &OfferId| {
                    let offer = &self.model.offers[id];
                    (offer.agent, offer.role.clone())
                };
                own.retain(|it| *it != offer && place(it) == place(&offer));
                picked.push(offer);
            }
        }
        picked
    }
}

/// Returns whether another client may be added.
pub(crate) fn may_add(known: usize) -> bool {
    known < CLIENTS_MAX
}

/// Returns a link's session, or a stale one.
pub(crate) fn session_of(link: Option<Link>, is_old: bool) -> Session {
    match link {
        Some(Link::Up(session)) if !is_old => session,
        _ => Session(0),
    }
}

fn name_of(rejection: &Rejection) -> String {
    let text = format!("{rejection:?}");
    text.split(['(', ' ']).next().unwrap_or_default().to_owned()
}

/// Picks an item by number.
pub(crate) fn pick<T: Clone>(items: &[T], number: u8) -> Option<T> {
    items.get(usize::from(number) % items.len().max(1)).cloned()
}

/// Returns the roles that the bits select.
pub(crate) fn roles(bits: u8) -> BTreeSet<String> {
    let chosen = ROLES.iter().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1);
    chosen.map(|(_, role)| (*role).to_owned()).collect()
}

/// Returns a `refuse_seconds` value and the resulting filter duration in milliseconds.
pub(crate) fn refusal(number: u8) -> (Option<f64>, Option<u64>) {
    match number % 6 {
        0 => (None, Some(5_000)),
        1 | 2 => (Some(0.0), None),
        3 => (Some(0.2), Some(1_000)),
        4 => (Some(-1.0), Some(5_000)),
        _ => (Some(300.0), Some(300_000)),
    }
}

/// Extracts a value from a reply, unless the call was rejected.
pub(crate) fn unwrap<T: Debug>(
    reply: &Result<Reply, Rejection>,
    take: fn(&Reply) -> Option<T>,
) -> Option<T> {
    reply.as_ref().ok().and_then(take)
}
