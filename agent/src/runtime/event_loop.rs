//! The event loop: processes inputs, persists the resulting events and then releases their effects.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use agent_core::decide::live::LiveState;
use agent_core::decide::{Effect, ExecutorResponse, Input, Settings, StopReason, Transition};
use agent_core::history::History;
use agent_core::state::State;
use protocol_server::security::Security;
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use super::admission::admit;
use super::effects::Effects;
use super::modules::AgentModules;
use crate::checkpoint::log::{CheckpointError, Log};

/// Inputs that may wait for the loop; whoever has more waits with them.
pub(crate) const INPUT_LIMIT: usize = 4_096;
/// Inputs that are decided in one turn, and written together.
const TURN_LIMIT: usize = 512;

/// Everything the agent knows, for those who only look. Views may be ahead of the disk by the turn
/// under way.
#[derive(Debug, Default)]
pub(crate) struct AgentData {
    pub(crate) state: State,
    pub(crate) live: LiveState,
    pub(crate) history: History,
}

/// [`AgentData`], with the loop as its only writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedData(Arc<RwLock<AgentData>>);

impl SharedData {
    pub(crate) fn with_history(state: State, history: History) -> Self {
        Self(Arc::new(RwLock::new(AgentData { state, history, ..AgentData::default() })))
    }

    /// A look at everything. Not to be held across a wait.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, AgentData> {
        // A panic in a turn ends the loop, and the agent with it.
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, AgentData> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The loop.
#[derive(Debug)]
pub(crate) struct EventLoop {
    pub(crate) known: SharedData,
    pub(crate) settings: Settings,
    /// The source of `settings.acls`, which SIGHUP can replace.
    pub(crate) security: Arc<Security>,
    pub(crate) modules: Arc<AgentModules>,
    pub(crate) log: Log,
    pub(crate) inputs: mpsc::Receiver<Input>,
    pub(crate) effects: Effects,
    /// Effects that wait for the disk, in order, each group with the number of its batch.
    pub(crate) parked: VecDeque<(u64, Vec<Effect>)>,
}

impl EventLoop {
    /// Runs until the agent is to end, and says why.
    pub(crate) async fn run(mut self) -> Result<StopReason, CheckpointError> {
        loop {
            self.release();
            if let Some(end) = self.effects.stopped.take() {
                return Ok(end);
            }
            let next = self.known.read().live.timers.next();
            let has_room = self.log.has_room();
            tokio::select! {
                written = self.log.wait() => written?,
                input = self.inputs.recv(), if has_room => {
                    // Nobody is left to ask.
                    let Some(input) = input else { return Ok(StopReason::Left) };
                    let waiting = std::iter::from_fn(|| self.inputs.try_recv().ok());
                    let inputs = std::iter::once(input).chain(waiting.take(TURN_LIMIT)).collect();
                    self.turn(inputs)?;
                }
                () = sleep_until_any(next), if has_room => self.turn(Vec::new())?,
            }
        }
    }

    /// Decides what has come and what is due, and hands the events to the disk.
    fn turn(&mut self, inputs: Vec<Input>) -> Result<(), CheckpointError> {
        let shortages = admit(&inputs, &self.known.read().state, &mut self.log);
        let modules = Arc::clone(&self.modules);
        self.decide(|turn| {
            for (input, shortage) in inputs.into_iter().zip(shortages) {
                turn.live.shortage = shortage;
                turn.live.launch_acls = modules.launch_acls(&input);
                turn.take(input);
            }
            while let Some(timer) = turn.live.timers.take_due(turn.now) {
                turn.take(Input::Due(timer));
            }
            turn.resize();
        })
    }

    /// Runs one decision, whatever it is made of.
    pub(crate) fn decide(
        &mut self,
        decision: impl FnOnce(&mut Transition<'_>),
    ) -> Result<(), CheckpointError> {
        self.settings.acls = self.security.acls();
        let known = self.known.clone();
        let mut known = known.write();
        let AgentData { state, live, history } = &mut *known;
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut turn =
            Transition::new(state, live, &self.settings, Instant::now(), clock.as_secs_f64());
        decision(&mut turn);
        let (events, mut effects, forgotten) = (turn.events, turn.effects, turn.forgotten);
        for forgotten in forgotten {
            for (key, executor) in &forgotten.executors {
                self.modules.executor_removed(key, executor);
            }
            history.keep(forgotten);
        }
        let has_events = !events.is_empty();
        let number = self.log.append(events, state)?;
        // Messages record no events. Their responses keep waiting, which limits how many are parked.
        if has_events && self.log.holds_updates() {
            let is_accepted =
                |it: &mut Effect| matches!(it, Effect::Answer(_, ExecutorResponse::Accepted));
            effects.extract_if(.., is_accepted).for_each(|effect| self.effects.carry_out(effect));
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
                self.effects.carry_out(effect);
            }
        }
    }
}

async fn sleep_until_any(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment.into()).await,
        None => std::future::pending().await,
    }
}
