//! The commands that the state machine accepts, and their dispatch.

use crate::agent::finish_drains;
use crate::context::Context;
use crate::draft::{Decision, Draft, Reply};
use crate::rejection::Rejection;
use crate::state::State;

/// Validates a command, then records its events.
pub(crate) trait Decide {
    /// Records the command's events in `draft`.
    ///
    /// # Errors
    /// Returns the rejection, in which case no event has been recorded.
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection>;
}

macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident($path:path)),* $(,)?) => {
        /// An input to the state machine. Only the resulting events are stored.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Command {
            $($(#[$doc])* $name($path),)*
        }

        impl Command {
            /// The names of all commands.
            pub const NAMES: &[&str] = &[$(stringify!($name),)*];

            /// Returns the command's name.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }
        }

        pub(crate) fn dispatch(command: &Command, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
            match command {
                $(Command::$name(command) => command.decide(draft),)*
            }
        }

        $(impl From<$path> for Command {
            fn from(command: $path) -> Self {
                Self::$name(command)
            }
        })*
    };
}

commands! {
    /// A master has become leader.
    Lead(crate::cluster::Lead),
    /// Every master supports a higher feature level.
    RaiseFeatureLevel(crate::cluster::RaiseFeatureLevel),
    /// Fires expired deadlines.
    Tick(crate::cluster::Tick),
    /// An operator updates role weights.
    Weigh(crate::cluster::Weigh),
    /// An operator updates quotas.
    SetQuotas(crate::quota::SetQuotas),
    /// A framework subscribes, for the first time or again.
    Subscribe(crate::framework::Subscribe),
    /// A scheduler's stream has ended.
    DisconnectFramework(crate::framework::Disconnect),
    /// A framework updates its `FrameworkInfo`.
    UpdateFramework(crate::framework::Update),
    /// A framework is torn down.
    Teardown(crate::framework::Teardown),
    /// An agent reports that a removed framework's containers have stopped.
    FrameworkStopped(crate::framework::Stopped),
    /// A framework suppresses offers for some roles.
    Suppress(crate::framework::Suppress),
    /// A framework revives offers.
    Revive(crate::framework::Revive),
    /// An agent registers or re-registers.
    RegisterAgent(crate::agent::Register),
    /// An agent with an id connects, and may be ahead of the journal.
    AdmitAgent(crate::adoption::AdmitAgent),
    /// An agent's stream has ended.
    DisconnectAgent(crate::agent::Disconnect),
    /// An agent unregisters.
    UnregisterAgent(crate::agent::Unregister),
    /// An agent updates its oversubscription estimate.
    Oversubscribe(crate::agent::Oversubscribe),
    /// An operator marks an agent gone.
    MarkAgentGone(crate::agent::MarkGone),
    /// An operator marks deferred agents unreachable.
    GiveUpAgents(crate::agent::GiveUp),
    /// An operator deactivates an agent.
    DeactivateAgent(crate::agent::Deactivate),
    /// An operator reactivates an agent.
    ReactivateAgent(crate::agent::Reactivate),
    /// An operator drains an agent.
    DrainAgent(crate::agent::DrainAgent),
    /// An idempotent or conditional operator call.
    Guarded(crate::guard::Guarded),
    /// An operator replaces the maintenance schedule.
    UpdateMaintenanceSchedule(crate::maintenance::UpdateSchedule),
    /// An operator takes machines down for maintenance.
    StartMaintenance(crate::maintenance::StartMaintenance),
    /// An operator brings machines back up.
    StopMaintenance(crate::maintenance::StopMaintenance),
    /// A framework accepts or declines inverse offers.
    AnswerInverseOffers(crate::maintenance::AnswerInverseOffers),
    /// Runs an allocation cycle.
    Allocate(crate::allocator::Allocate),
    /// An allocator module proposes offers.
    ProposeOffers(crate::allocator::ProposeOffers),
    /// A framework accepts offers.
    Accept(crate::offer::Accept),
    /// A framework declines offers.
    Decline(crate::offer::Decline),
    /// An operator changes an agent's reservations or volumes.
    Operate(crate::operation::Operate),
    /// An agent confirms that it has applied operations.
    Confirm(crate::operation::Confirm),
    /// A framework acknowledges an operation status update.
    AcknowledgeOperation(crate::operation::Acknowledge),
    /// A framework reconciles operations.
    ReconcileOperations(crate::operation::Reconcile),
    /// Resends unacknowledged operation status updates.
    RetellOperations(crate::operation::Retell),
    /// An agent reports a task's status.
    Update(crate::task::Update),
    /// A framework acknowledges a task status update.
    Acknowledge(crate::task::Acknowledge),
    /// A framework kills a task.
    Kill(crate::task::Kill),
    /// A framework reconciles tasks.
    Reconcile(crate::task::Reconcile),
    /// A framework shuts down an executor.
    ShutdownExecutor(crate::task::ShutdownExecutor),
    /// An agent reports that an executor has exited.
    ExecutorExited(crate::task::ExecutorExited),
    /// A framework's message to an executor.
    MessageExecutor(crate::task::MessageExecutor),
    /// An executor's message to its framework.
    MessageFramework(crate::task::MessageFramework),
}

impl Command {
    /// Returns the name recorded as the cause of the command's events. A guarded command has the name of the inner
    /// command.
    pub fn cause(&self) -> &'static str {
        if matches!(self, Self::AdmitAgent(_)) {
            return "RegisterAgent";
        }
        if let Self::Guarded(guarded) = self { guarded.command.cause() } else { self.name() }
    }
}

/// Decides `command` and applies the resulting events to `state`, on which the next command is then decided. The result
/// depends only on the arguments.
///
/// # Errors
/// Returns the rejection, in which case `state` is unchanged.
///
/// # Panics
/// Panics if a command records an event before it is rejected, which would be a bug in this crate.
pub fn decide(
    state: &mut State,
    context: &Context,
    command: &Command,
) -> Result<Decision, Rejection> {
    let mut draft = Draft::new(state, context);
    match dispatch(command, &mut draft) {
        Ok(reply) => {
            finish_drains(&mut draft);
            Ok(draft.finish(reply))
        }
        Err(rejection) => {
            assert!(draft.len() == 0, "{} was rejected after recording events", command.name());
            Err(rejection)
        }
    }
}
