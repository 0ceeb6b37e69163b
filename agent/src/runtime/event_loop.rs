//! The event loop: processes inputs, persists the resulting events and then releases their effects.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use agent_core::decide::live::LiveState;
use agent_core::decide::{Effect, ExecutorResponse, Input, Settings, StopReason, Transition};
use agent_core::deferral::Deferral;
use agent_core::history::History;
use agent_core::state::State;
use protocol_server::security::Security;
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use super::admission::admit;
use super::effects::Effects;
use super::modules::AgentModules;
use crate::checkpoint::log::{CheckpointError, Log};

/// Capacity of the input queue. Senders wait when it is full.
pub(crate) const INPUT_LIMIT: usize = 4_096;
/// Maximum number of inputs that are processed in one transition and committed together.
const BATCH_LIMIT: usize = 512;

/// The agent's state, for readers. It may be ahead of the checkpoint by the uncommitted transitions.
#[derive(Debug, Default)]
pub(crate) struct AgentData {
    pub(crate) state: State,
    pub(crate) live: LiveState,
    pub(crate) history: History,
}

impl AgentData {
    /// Returns the main process of a running container.
    pub(crate) fn pid(&self, container_id: &str) -> Option<u32> {
        let of_task = self.live.containers.get(container_id).map(|live| live.process);
        let of_client = || self.live.client_containers.get(container_id).map(|live| live.process);
        Some(of_task.or_else(of_client)??.pid as u32)
    }
}

/// [`AgentData`], with the loop as its only writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedData(Arc<RwLock<AgentData>>);

impl SharedData {
    pub(crate) fn with_history(state: State, history: History) -> Self {
        Self(Arc::new(RwLock::new(AgentData { state, history, ..AgentData::default() })))
    }

    /// Locks the state for reading. The guard must not be held across an await.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, AgentData> {
        // A panic in a transition stops the event loop and the agent.
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, AgentData> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The event loop and the resources that it owns.
#[derive(Debug)]
pub(crate) struct EventLoop {
    pub(crate) data: SharedData,
    pub(crate) settings: Settings,
    /// The source of `settings.acls`, which SIGHUP can replace.
    pub(crate) security: Arc<Security>,
    pub(crate) modules: Arc<AgentModules>,
    pub(crate) log: Log,
    pub(crate) inputs: mpsc::Receiver<Input>,
    pub(crate) effects: Effects,
    pub(crate) usage: Arc<super::usage::Recorder>,
    /// Effects that wait for a commit, in order, each group with its batch number.
    pub(crate) parked: VecDeque<(u64, Vec<Effect>)>,
    pub(crate) deferral: Deferral,
}

impl EventLoop {
    /// Runs until the agent must stop, and returns the reason.
    pub(crate) async fn run(mut self) -> Result<StopReason, CheckpointError> {
        loop {
            self.release();
            if let Some(end) = self.effects.stopped.take() {
                return Ok(end);
            }
            let timer = self.data.read().live.timers.next();
            let next = timer.into_iter().chain(self.deferral.due()).min();
            let can_append = self.log.can_append();
            tokio::select! {
                written = self.log.wait() => written?,
                input = self.inputs.recv(), if can_append => {
                    // All senders are gone.
                    let Some(input) = input else { return Ok(StopReason::Left) };
                    let waiting = std::iter::from_fn(|| self.inputs.try_recv().ok());
                    let inputs = std::iter::once(input).chain(waiting.take(BATCH_LIMIT)).collect();
                    self.transition(inputs)?;
                }
                () = sleep_until_any(next), if can_append => self.transition(Vec::new())?,
            }
        }
    }

    /// Processes the inputs and the expired timers, and submits their events to the checkpoint.
    fn transition(&mut self, inputs: Vec<Input>) -> Result<(), CheckpointError> {
        for input in &inputs {
            self.usage.observe(&self.data.read().state, input);
        }
        let shortages = admit(&inputs, &self.data.read().state, &mut self.log);
        let modules = Arc::clone(&self.modules);
        self.decide(|transition| {
            for (input, shortage) in inputs.into_iter().zip(shortages) {
                transition.live.shortage = shortage;
                transition.live.launch_acls = modules.launch_acls(&input);
                transition.take(input);
            }
            while let Some(timer) = transition.live.timers.take_due(transition.now) {
                transition.take(Input::Due(timer));
            }
            transition.resize();
        })
    }

    /// Runs one transition.
    pub(crate) fn decide(
        &mut self,
        decision: impl FnOnce(&mut Transition<'_>),
    ) -> Result<(), CheckpointError> {
        self.settings.acls = self.security.acls();
        let data = self.data.clone();
        let mut data = data.write();
        let AgentData { state, live, history } = &mut *data;
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut transition =
            Transition::new(state, live, &self.settings, Instant::now(), clock.as_secs_f64());
        decision(&mut transition);
        let Transition { events, effects, pruned, now, .. } = transition;
        for pruned in pruned {
            for (key, executor) in &pruned.executors {
                self.modules.executor_removed(key, executor);
            }
            history.keep(pruned);
        }
        let has_events = !events.is_empty();
        let (events, mut effects) = self.deferral.add(now, events, effects);
        if events.is_empty() && effects.is_empty() {
            return Ok(());
        }
        let number = self.log.append(events, state)?;
        // Messages record no events. Their responses keep waiting, which limits how many are parked.
        if has_events && self.log.holds_updates() {
            let is_accepted = |it: &mut Effect| {
                matches!(it, Effect::RespondToExecutor(_, ExecutorResponse::Accepted))
            };
            effects.extract_if(.., is_accepted).for_each(|effect| self.effects.execute(effect));
        }
        self.parked.push_back((number, effects));
        Ok(())
    }

    fn release(&mut self) {
        while let Some((number, _)) = self.parked.front()
            && *number <= self.log.written()
        {
            let effects = self.parked.pop_front().map(|(_, effects)| effects);
            for effect in effects.into_iter().flatten() {
                self.effects.execute(effect);
            }
        }
    }
}

async fn sleep_until_any(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}
