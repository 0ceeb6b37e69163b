//! The v0 messages. They embed v1 types, whose field numbers are the same as in v0.

pub mod agent;
mod define;

use protocol::pb::{Checked, Content, Field, ProtobufError, Table};
use protocol::v1::scheduler::OfferConstraints;
use protocol::v1::{
    AgentId, AgentInfo, ExecutorId, ExecutorInfo, Filters, FrameworkId, FrameworkInfo, KillPolicy,
    MasterInfo, Offer, OfferId, Request, TaskId, TaskInfo, TaskStatus,
};

use define::{Container, messages};

/// A message type with a name on the wire.
pub trait Named: prost::Message {
    /// The full protobuf name, which is the last segment of the request path.
    const NAME: &'static str;
}

/// An encoded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    pub name: &'static str,
    pub body: Vec<u8>,
}

impl<M: Named> From<M> for Encoded {
    fn from(message: M) -> Self {
        Self { name: M::NAME, body: message.encode_to_vec() }
    }
}

/// Why a message cannot be translated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The receiver has no handler for the name.
    #[error("unsupported message type")]
    Unsupported,
    /// The body does not parse, or lacks a required field.
    #[error(transparent)]
    Malformed(#[from] ProtobufError),
    /// The body breaks a rule of v0.
    #[error("{0}")]
    Invalid(&'static str),
}

// Scheduler to master.
messages! {
    /// The fields of a v0 `Call` that SUBSCRIBE uses. Every other call has the v1 layout.
    CallHead = "mesos.scheduler.Call" {
        1 optional message framework_id: Option<FrameworkId>,
        2 optional int32 call_type: Option<i32>,
        3 optional message subscribe: Option<Subscribe>,
    }
    /// The body of SUBSCRIBE, whose field numbers differ from v1.
    Subscribe = "mesos.scheduler.Call.Subscribe" {
        1 required message framework_info: FrameworkInfo,
        2 optional bool force: Option<bool>,
        3 repeated string suppressed_roles: Vec<String>,
        4 optional message offer_constraints: Option<OfferConstraints>,
    }
    /// Subscribes a framework that has no id.
    RegisterFramework {
        1 required message framework_info: FrameworkInfo,
    }
    /// Subscribes a framework that has an id.
    ReregisterFramework {
        2 required message framework_info: FrameworkInfo,
        3 required bool failover: bool,
    }
    /// Tears a framework down.
    UnregisterFramework {
        1 required message framework_id: FrameworkId,
    }
    /// Reports that the driver was aborted.
    DeactivateFramework {
        1 required message framework_id: FrameworkId,
    }
    /// Accepts offers, or declines them if it has no tasks.
    LaunchTasks {
        1 required message framework_id: FrameworkId,
        3 repeated message tasks: Vec<TaskInfo>,
        5 required message filters: Filters,
        6 repeated message offer_ids: Vec<OfferId>,
    }
    /// Removes offer filters and suppression.
    ReviveOffers {
        1 required message framework_id: FrameworkId,
        2 repeated string roles: Vec<String>,
    }
    /// Requests the state of tasks.
    ReconcileTasks {
        1 required message framework_id: FrameworkId,
        2 repeated message statuses: Vec<TaskStatus>,
    }
    /// Requests resources.
    ResourceRequest {
        1 required message framework_id: FrameworkId,
        2 repeated message requests: Vec<Request>,
    }
}

// Master to scheduler.
messages! {
    /// Confirms a subscription.
    FrameworkRegistered {
        1 required message framework_id: FrameworkId,
        2 required message master_info: MasterInfo,
    }
    /// Confirms that the same scheduler has subscribed to the same leader again.
    FrameworkReregistered {
        1 required message framework_id: FrameworkId,
        2 required message master_info: MasterInfo,
    }
    /// Offers resources. Drivers crash unless there is one pid per offer.
    ResourceOffers {
        1 repeated message offers: Vec<Offer>,
        2 repeated string pids: Vec<String>,
    }
    /// Rescinds an offer.
    RescindResourceOffer {
        1 required message offer_id: OfferId,
    }
    /// Reports a removed or unreachable agent.
    LostSlave {
        1 required message agent_id: AgentId,
    }
    /// Reports a terminated executor with its wait status.
    ExitedExecutor {
        1 required message agent_id: AgentId,
        2 required message framework_id: FrameworkId,
        3 required message executor_id: ExecutorId,
        4 required int32 status: i32,
    }
    /// Aborts the driver.
    FrameworkError {
        2 required string message: String,
    }
}

// Used by both schedulers and executors.
messages! {
    /// A task status with its routing information.
    Update = "mesos.internal.StatusUpdate" {
        1 required message framework_id: FrameworkId,
        2 optional message executor_id: Option<ExecutorId>,
        3 optional message agent_id: Option<AgentId>,
        4 required message status: TaskStatus,
        5 required double timestamp: f64,
        6 optional bytes uuid: Option<Vec<u8>>,
    }
    /// Carries an update. A scheduler driver acknowledges it only if `pid` is valid.
    StatusUpdate {
        1 required message update: Update,
        2 optional string pid: Option<String>,
    }
    /// Acknowledges an update.
    StatusUpdateAcknowledgement {
        1 required message agent_id: AgentId,
        2 required message framework_id: FrameworkId,
        3 required message task_id: TaskId,
        4 required bytes uuid: Vec<u8>,
    }
    /// Kills a task.
    KillTask {
        1 required message framework_id: FrameworkId,
        2 required message task_id: TaskId,
        3 optional message kill_policy: Option<KillPolicy>,
    }
    /// A framework message from a scheduler.
    FrameworkToExecutor {
        1 required message agent_id: AgentId,
        2 required message framework_id: FrameworkId,
        3 required message executor_id: ExecutorId,
        4 required bytes data: Vec<u8>,
    }
    /// A framework message from an executor.
    ExecutorToFramework {
        1 required message agent_id: AgentId,
        2 required message framework_id: FrameworkId,
        3 required message executor_id: ExecutorId,
        4 required bytes data: Vec<u8>,
    }
}

// Between executor and agent.
messages! {
    /// Subscribes an executor. Drivers send it only once.
    RegisterExecutor {
        1 required message framework_id: FrameworkId,
        2 required message executor_id: ExecutorId,
    }
    /// Replies to [`ReconnectExecutor`] with the unacknowledged tasks and updates.
    ReregisterExecutor {
        1 required message executor_id: ExecutorId,
        2 required message framework_id: FrameworkId,
        3 repeated message tasks: Vec<TaskInfo>,
        4 repeated message updates: Vec<Update>,
    }
    /// Confirms [`RegisterExecutor`].
    ExecutorRegistered {
        2 required message executor_info: ExecutorInfo,
        3 required message framework_id: FrameworkId,
        4 required message framework_info: FrameworkInfo,
        5 required message agent_id: AgentId,
        6 required message agent_info: AgentInfo,
    }
    /// Confirms [`ReregisterExecutor`].
    ExecutorReregistered {
        1 required message agent_id: AgentId,
        2 required message agent_info: AgentInfo,
    }
    /// Asks an executor to register again.
    ReconnectExecutor {
        1 required message agent_id: AgentId,
    }
    /// Launches a task. Old drivers require `framework_id` and `pid` to be present.
    RunTask {
        1 optional message framework_id: Option<FrameworkId>,
        2 required message framework_info: FrameworkInfo,
        3 optional string pid: Option<String>,
        4 required message task: TaskInfo,
    }
    /// Shuts an executor down.
    ShutdownExecutor {}
}

// SASL authentication.
messages! {
    /// Starts authentication on behalf of the scheduler at `pid`.
    Authenticate {
        1 required string pid: String,
    }
    /// Lists the master's mechanisms.
    AuthenticationMechanisms {
        1 repeated string mechanisms: Vec<String>,
    }
    /// Selects a mechanism.
    AuthenticationStart {
        1 required string mechanism: String,
        2 optional bytes data: Option<Vec<u8>>,
    }
    /// Carries the challenge or the response.
    AuthenticationStep {
        1 required bytes data: Vec<u8>,
    }
    /// Reports success.
    AuthenticationCompleted {}
    /// Reports a wrong credential. The driver does not retry.
    AuthenticationFailed {}
    /// Reports a protocol error. The driver retries.
    AuthenticationError {
        1 optional string error: Option<String>,
    }
}
