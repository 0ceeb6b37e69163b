//! The framework flags and scheduler calls of `mesolith execute`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use protocol::duration_text;
use protocol::v1::framework_info::{Capability, capability};
use protocol::v1::offer::Operation;
use protocol::v1::scheduler::{Call, call};
use protocol::v1::{Filters, FrameworkInfo, OfferId, TaskId, TaskStatus};

use super::job::Job;
use super::offers::{has_revocable, volume_id};

/// How long the task outlives this client if it dies without a teardown, and how long a new leader waits for it.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The offer filter for unneeded offers.
const REFUSE_SECONDS: f64 = 5.0;

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Framework")]
pub(super) struct FrameworkFlags {
    /// Role to allocate resources from [default: *]
    #[arg(long)]
    role: Option<String>,

    /// User to run the task as [default: the current user]
    #[arg(long)]
    pub(super) user: Option<String>,

    /// Kill the task after it has run this long
    #[arg(long, value_name = "DURATION", value_parser = duration_text::parse)]
    pub(super) kill_after: Option<Duration>,

    /// Exit with 125 if no suitable offer arrives in time [default: wait indefinitely]
    #[arg(long, value_name = "DURATION", value_parser = duration_text::parse)]
    pub(super) offer_timeout: Option<Duration>,

    /// Principal of the framework
    #[arg(long)]
    pub(super) principal: Option<String>,

    /// Secret of the principal; other users can see it in the process list, so prefer --credential
    #[arg(long, requires = "principal")]
    pub(super) secret: Option<String>,

    /// Additional capabilities, such as `REGION_AWARE`; those that the resources need are implied
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = capability)]
    framework_capabilities: Vec<capability::Type>,

    /// Enable framework checkpointing [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    checkpoint: Option<bool>,

    /// Keep waiting for a task whose agent is unreachable [default: true]
    #[arg(long, value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    partition_aware: Option<bool>,

    /// Accepted for compatibility; calls are always sent as JSON
    #[arg(long = "content-type", value_name = "TYPE", value_parser = ["json", "protobuf"])]
    _content_type: Option<String>,
}

impl FrameworkFlags {
    pub(super) fn user(&self) -> String {
        let current = || Some(nix::unistd::User::from_uid(nix::unistd::getuid()).ok()??.name);
        self.user.clone().or_else(current).unwrap_or_else(|| "root".into())
    }

    /// Describes the framework that launches `job`.
    pub(super) fn info(&self, name: Option<&str>, job: &Job) -> FrameworkInfo {
        use capability::Type;
        let implied = [
            (Type::MultiRole, true),
            (Type::ReservationRefinement, true),
            (Type::TaskKillingState, true),
            (Type::PartitionAware, self.partition_aware != Some(false)),
            (Type::GpuResources, job.resources().any(|it| it.name == "gpus")),
            (Type::SharedResources, job.resources().any(|it| volume_id(it).is_some())),
            (Type::RevocableResources, has_revocable(job.resources())),
        ];
        let mut kinds: BTreeSet<_> = implied.iter().filter(|it| it.1).map(|it| it.0).collect();
        kinds.extend(self.framework_capabilities.iter().copied());
        FrameworkInfo {
            // Chosen here, so that a retried SUBSCRIBE cannot create a second framework.
            id: Some(uuid::Uuid::new_v4().to_string().into()),
            user: self.user(),
            name: name.map_or_else(
                || "mesolith execute".into(),
                |name| format!("mesolith execute {name}"),
            ),
            principal: self.principal.clone(),
            failover_timeout: Some(FAILOVER_TIMEOUT.as_secs_f64()),
            checkpoint: self.checkpoint.or(Some(true)),
            roles: vec![self.role.clone().unwrap_or_else(|| "*".into())],
            capabilities: kinds
                .into_iter()
                .map(|it| Capability { r#type: Some(it.into()) })
                .collect(),
            ..FrameworkInfo::default()
        }
    }
}

fn capability(name: &str) -> Result<capability::Type, &'static str> {
    capability::Type::from_str_name(name.trim()).ok_or("unknown framework capability")
}

pub(super) fn kill(task_id: &TaskId) -> Call {
    let kill = call::Kill { task_id: task_id.clone(), ..call::Kill::default() };
    Call { kill: Some(kill), ..of(call::Type::Kill) }
}

pub(super) fn launch(offer_ids: Vec<OfferId>, operation: Operation) -> Call {
    let accept = call::Accept {
        offer_ids,
        operations: vec![operation],
        filters: Some(Filters { refuse_seconds: Some(REFUSE_SECONDS) }),
    };
    Call { accept: Some(accept), ..of(call::Type::Accept) }
}

pub(super) fn decline(offer_ids: Vec<OfferId>) -> Call {
    let filters = Some(Filters { refuse_seconds: Some(REFUSE_SECONDS) });
    Call { decline: Some(call::Decline { offer_ids, filters }), ..of(call::Type::Decline) }
}

pub(super) fn suppress() -> Call {
    of(call::Type::Suppress)
}

/// Builds the acknowledgement of an update, or returns `None` for a master-generated one, which needs none.
pub(super) fn acknowledge(status: &TaskStatus) -> Option<Call> {
    let acknowledge = call::Acknowledge {
        agent_id: status.agent_id.clone()?,
        task_id: status.task_id.clone(),
        uuid: status.uuid.clone()?,
    };
    Some(Call { acknowledge: Some(acknowledge), ..of(call::Type::Acknowledge) })
}

pub(super) fn reconcile(task_id: &TaskId) -> Call {
    let task = call::reconcile::Task { task_id: task_id.clone(), agent_id: None };
    Call { reconcile: Some(call::Reconcile { tasks: vec![task] }), ..of(call::Type::Reconcile) }
}

pub(super) fn teardown() -> Call {
    of(call::Type::Teardown)
}

fn of(kind: call::Type) -> Call {
    Call { r#type: Some(kind.into()), ..Call::default() }
}
