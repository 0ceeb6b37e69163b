//! The framework flags of `mesolith execute`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use mesolith_framework::calls;
use mesolith_framework::resources::{has_revocable, volume_id};
use protocol::duration_text;
use protocol::v1::FrameworkInfo;
use protocol::v1::framework_info::capability;

use super::job::Job;

/// How long the task outlives this client if it dies without a teardown, and how long a new leader waits for it.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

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

    /// Accepted for compatibility; calls are always sent as protobuf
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
            capabilities: calls::capabilities(kinds),
            ..FrameworkInfo::default()
        }
    }
}

fn capability(name: &str) -> Result<capability::Type, &'static str> {
    capability::Type::from_str_name(name.trim()).ok_or("unknown framework capability")
}
