//! The commands that the state machine accepts, and their dispatch. Each submodule validates the commands of one
//! subject and records their events.

pub(crate) mod adoption;
pub(crate) mod agent;
pub(crate) mod cluster;
pub(crate) mod draft;
pub(crate) mod framework;
pub(crate) mod guard;
pub(crate) mod maintenance;
pub(crate) mod offer;
pub(crate) mod operation;
pub(crate) mod quota;
pub(crate) mod task;

use std::sync::Arc;

use crate::commands::agent::drain::finish_drains;
use crate::model::context::Context;
use crate::model::settings::LeaderSettings;
use crate::model::state::State;
use crate::types::id::Principal;
use crate::types::rejection::Rejection;
use crate::types::time::Time;
use draft::{Decide, Decision, Draft, Reply};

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
    Lead(crate::commands::cluster::elect::Lead),
    /// Every master supports a higher feature level.
    RaiseFeatureLevel(crate::commands::cluster::feature_level::RaiseFeatureLevel),
    /// Fires expired deadlines.
    Tick(crate::commands::cluster::tick::Tick),
    /// An operator updates role weights.
    Weigh(crate::commands::cluster::weights::Weigh),
    /// An operator updates quotas.
    SetQuotas(crate::commands::quota::set::SetQuotas),
    /// A framework subscribes, for the first time or again.
    Subscribe(crate::commands::framework::subscribe::Subscribe),
    /// A scheduler's stream has ended.
    DisconnectFramework(crate::commands::framework::disconnect::Disconnect),
    /// A framework updates its `FrameworkInfo`.
    UpdateFramework(crate::commands::framework::update::Update),
    /// A framework is torn down.
    Teardown(crate::commands::framework::remove::Teardown),
    /// An agent reports that a removed framework's containers have stopped.
    FrameworkStopped(crate::commands::framework::stop::Stopped),
    /// A framework suppresses offers for some roles.
    Suppress(crate::commands::framework::suppress::Suppress),
    /// A framework revives offers.
    Revive(crate::commands::framework::revive::Revive),
    /// An agent registers or re-registers.
    RegisterAgent(crate::commands::agent::register::Register),
    /// An agent with an id connects, and may be ahead of the journal.
    AdmitAgent(crate::commands::adoption::admit::AdmitAgent),
    /// An agent's stream has ended.
    DisconnectAgent(crate::commands::agent::disconnect::Disconnect),
    /// An agent unregisters.
    UnregisterAgent(crate::commands::agent::unregister::Unregister),
    /// An agent updates its oversubscription estimate.
    Oversubscribe(crate::commands::agent::oversubscribe::Oversubscribe),
    /// An operator marks an agent gone.
    MarkAgentGone(crate::commands::agent::gone::MarkGone),
    /// An operator marks deferred agents unreachable.
    GiveUpAgents(crate::commands::agent::force_unreachable::GiveUp),
    /// An operator deactivates an agent.
    DeactivateAgent(crate::commands::agent::deactivate::Deactivate),
    /// An operator reactivates an agent.
    ReactivateAgent(crate::commands::agent::deactivate::Reactivate),
    /// An operator drains an agent.
    DrainAgent(crate::commands::agent::drain::DrainAgent),
    /// A drain operation drains an agent, and first asks the frameworks of namespaces.
    DrainWithConsent(crate::commands::agent::drain::consent::DrainWithConsent),
    /// An idempotent or conditional operator call.
    Guarded(guard::Guarded),
    /// An operator replaces the maintenance schedule.
    UpdateMaintenanceSchedule(crate::commands::maintenance::schedule::UpdateSchedule),
    /// An operator takes machines down for maintenance.
    StartMaintenance(crate::commands::maintenance::modes::StartMaintenance),
    /// An operator brings machines back up.
    StopMaintenance(crate::commands::maintenance::modes::StopMaintenance),
    /// A framework accepts or declines inverse offers.
    AnswerInverseOffers(crate::commands::maintenance::respond::AnswerInverseOffers),
    /// Runs an allocation cycle.
    Allocate(crate::allocator::cycle::Allocate),
    /// An allocator module proposes offers.
    ProposeOffers(crate::allocator::proposal::ProposeOffers),
    /// The built-in scheduler takes free resources for borrowers.
    LendResources(crate::commands::offer::builtin::LendResources),
    /// The built-in scheduler rescinds other frameworks' offers.
    PreemptOffers(crate::commands::offer::builtin::PreemptOffers),
    /// A framework accepts offers.
    Accept(crate::commands::offer::accept::Accept),
    /// A framework declines offers.
    Decline(crate::commands::offer::decline::Decline),
    /// An operator changes an agent's reservations or volumes.
    Operate(crate::commands::operation::operate::Operate),
    /// An agent confirms that it has applied operations.
    Confirm(crate::commands::operation::confirm::Confirm),
    /// A framework acknowledges an operation status update.
    AcknowledgeOperation(crate::commands::operation::acknowledge::Acknowledge),
    /// A framework reconciles operations.
    ReconcileOperations(crate::commands::operation::reconcile::Reconcile),
    /// Resends unacknowledged operation status updates.
    RetellOperations(crate::commands::operation::resend::Retell),
    /// An agent reports a task's status.
    Update(crate::commands::task::update::Update),
    /// A framework acknowledges a task status update.
    Acknowledge(crate::commands::task::acknowledge::Acknowledge),
    /// A framework kills a task.
    Kill(crate::commands::task::kill::Kill),
    /// A framework reconciles tasks.
    Reconcile(crate::commands::task::reconcile::Reconcile),
    /// A framework shuts down an executor.
    ShutdownExecutor(crate::commands::task::executor::ShutdownExecutor),
    /// An agent reports that an executor has exited.
    ExecutorExited(crate::commands::task::executor::ExecutorExited),
    /// A framework's message to an executor.
    MessageExecutor(crate::commands::task::message::MessageExecutor),
    /// An executor's message to its framework.
    MessageFramework(crate::commands::task::message::MessageFramework),
}

impl Command {
    /// Returns the name recorded as the cause of the command's events. A guarded command has the name of the inner
    /// command.
    pub fn cause(&self) -> &'static str {
        if matches!(self, Self::AdmitAgent(_)) {
            return "RegisterAgent";
        }
        if matches!(self, Self::DrainWithConsent(_)) {
            return "DrainAgent";
        }
        if let Self::Guarded(guarded) = self { guarded.command.cause() } else { self.name() }
    }
}

impl LeaderSettings {
    /// Decides `command` and applies the resulting events to `state`, on which the next command is then decided. The result
    /// depends only on the settings and the arguments, which [`Context`] describes.
    ///
    /// # Errors
    /// Returns the rejection, in which case `state` is unchanged.
    ///
    /// # Panics
    /// Panics if a command records an event before it is rejected, which would be a bug in this crate.
    pub fn decide(
        self: &Arc<Self>,
        state: &mut State,
        now: Time,
        seed: u64,
        principal: Option<Principal>,
        command: &Command,
    ) -> Result<Decision, Rejection> {
        let context = Context { now, seed, principal, settings: self.clone() };
        let mut draft = Draft::new(state, &context);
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
}
