//! What a service or job waits for: the typed reasons, their codes in the list of problems, and their wording.

use std::fmt;
use std::sync::Arc;

use platform_state::conditions::Code;
use statemachine::{TaskId, Time};

use crate::model::{JobName, Path};
use crate::placement::Explanation;

/// Why a service or job makes no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// This service must start first, or stop first.
    Prerequisite(Path),
    Dependencies,
    /// A volume is unavailable, or a launch would endanger its data. The text has the remedy.
    Volume(Arc<str>),
    RestartPolicy,
    /// It needs an agent, and the agents were not evaluated.
    Agent,
    Placement(Box<Explanation>, Option<Remedy>),
    /// The latest result of a check that an instance does not pass.
    HealthCheck(Arc<str>),
    /// The agent on this host has an instance and no connection, but is not silent yet.
    Disconnected(Arc<str>),
    AbsentAgent {
        host: Arc<str>,
        is_in_maintenance: bool,
        outlook: Outlook,
        remedy: Option<Arc<str>>,
    },
    FailedUpdate {
        cause: Arc<str>,
        is_rolled_back: bool,
    },
    Backoff {
        remaining_ms: u64,
    },
    /// The agent on this host validates the new version. With `None`, no agent is suitable.
    Preparation(Option<Arc<str>>),
    Promotion,
    /// The number of instances that the update allows at a time.
    Ceiling(usize),
    Turn(Turn),
    /// A member starts for the first time only while the others serve.
    StartOrder,
    Paused {
        job: JobName,
        run: u64,
    },
    EarlierRuns {
        first: u64,
        count: usize,
    },
    StrayTask {
        job: JobName,
        task: TaskId,
    },
}

/// A planned stop that waits for the sake of its member set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The task that keeps running.
    pub task: TaskId,
    pub cause: TurnCause,
    /// Whether it waits for another service that no deployment is starting, and no definition has named as a member.
    pub is_inferred: bool,
    /// When the stop was requested, or a member last became ready.
    pub since: Time,
}

/// Why a member must not stop yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TurnCause {
    /// Another member, of this service, does not serve.
    Down(Path),
    /// Its command `may_stop` has failed, with this description.
    Refused(Arc<str>),
    /// It has asked to stop after the other members, or the host of another one is shutting down.
    Last,
}

/// Why a placement cannot succeed by waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    TooLarge,
    /// The update needs the resources or ports of the instances that it replaces.
    AtMinimum,
}

/// What happens to the instance of an absent agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    FailsOver,
    Stays,
    IsReplaced,
}

impl Wait {
    /// Returns its kind, which the API shows as `reasonCode`.
    pub fn code(&self) -> Code {
        match self {
            Self::Prerequisite(_) | Self::Dependencies => Code::DEPENDENCY,
            Self::Volume(_) => Code::VOLUME,
            Self::RestartPolicy => Code::RESTART_POLICY,
            Self::Agent | Self::Placement(..) => Code::PLACEMENT,
            Self::HealthCheck(_) => Code::HEALTH_CHECK,
            Self::Disconnected(_) | Self::AbsentAgent { .. } => Code::AGENT_DISCONNECTED,
            Self::FailedUpdate { .. } => Code::UPDATE_FAILED,
            Self::Backoff { .. } => Code::BACKOFF,
            Self::Preparation(_) => Code::PREPARATION,
            Self::Promotion => Code::PROMOTION,
            Self::Ceiling(_) => Code::UPDATE_LIMIT,
            Self::Turn(_) | Self::StartOrder => Code::MEMBER_SET,
            Self::Paused { .. } => Code::PAUSED,
            Self::EarlierRuns { .. } => Code::EARLIER_RUN,
            Self::StrayTask { .. } => Code::STRAY_TASK,
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prerequisite(other) => write!(f, "waiting for {other}"),
            Self::Dependencies => f.write_str("its dependencies are not deployed yet"),
            Self::Volume(text) | Self::HealthCheck(text) => f.write_str(text),
            Self::RestartPolicy => {
                f.write_str("an instance failed, and its restart policy keeps it stopped")
            }
            Self::Agent => f.write_str("waiting for an agent"),
            Self::Placement(explanation, None) => explanation.fmt(f),
            Self::Placement(explanation, Some(remedy)) => write!(f, "{explanation}. {remedy}"),
            Self::Disconnected(host) => write!(f, "the agent on {host} is disconnected"),
            Self::AbsentAgent { host, is_in_maintenance, outlook, remedy } => {
                let state =
                    if *is_in_maintenance { "down for maintenance" } else { "out of contact" };
                write!(f, "agent {host} is {state}; {outlook}")?;
                remedy.iter().try_for_each(|remedy| write!(f, ": {remedy}"))
            }
            Self::FailedUpdate { cause, is_rolled_back } => {
                let then = if *is_rolled_back { " and was rolled back" } else { "" };
                write!(f, "the latest update failed{then}: {cause}")
            }
            Self::Backoff { remaining_ms } => {
                write!(f, "backing off for {:.1} s after a failure", *remaining_ms as f64 / 1000.0)
            }
            Self::Preparation(Some(host)) => {
                write!(
                    f,
                    "waiting for agent {host} to validate the new version and pull its images"
                )
            }
            Self::Preparation(None) => {
                f.write_str("no agent satisfies the constraints and the size of the new version")
            }
            Self::Promotion => f.write_str("the canaries are healthy, and wait for promotion"),
            Self::Ceiling(count) => {
                write!(f, "the update allows at most {count} instances at a time")
            }
            Self::Turn(Turn { task, cause, is_inferred, .. }) => {
                let hint = ". The two services look like one replicated store; if they are independent, set \
                            `x-mesolith: {members: false}`";
                let hint = if *is_inferred { hint } else { "" };
                write!(f, "{cause}; `mesolith task kill {task}` stops it anyway{hint}")
            }
            Self::StartOrder => f.write_str("a new member starts only while the others serve"),
            Self::Paused { job, run } => {
                write!(f, "it is paused; `mesolith job unpause {job} --run {run}` continues it")
            }
            Self::EarlierRuns { first, count: 1 } => write!(f, "run {first} is ahead of it"),
            Self::EarlierRuns { first, count } => {
                write!(f, "{count} runs are ahead of it, from run {first} on")
            }
            Self::StrayTask { job, task } => write!(
                f,
                "task {task} from before the restore still runs; wait for it, or run `mesolith job stop {job}`"
            ),
        }
    }
}

impl fmt::Display for TurnCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(other) => write!(f, "a member stops only once those of {other} serve"),
            Self::Refused(cause) => write!(f, "a member refuses to stop ({cause})"),
            Self::Last => f.write_str("a member stops after the others of its set"),
        }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooLarge => "It would not fit even on empty agents",
            Self::AtMinimum => {
                "To let the update stop an old instance first, lower minimumHealthy (in Marathon's format \
                 minimumHealthCapacity), or set `order: stop-first` in a Compose file"
            }
        })
    }
}

impl fmt::Display for Outlook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FailsOver => "it fails over once its lease has expired, unless that is blocked",
            Self::Stays => "its instance cannot move, and waits for it",
            Self::IsReplaced => "its instances are replaced unless it returns",
        })
    }
}
