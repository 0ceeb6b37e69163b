//! The flags for a migration from Apache Mesos.

use clap::Args;

/// The flags for a migration from Apache Mesos.
#[derive(Clone, Debug, Args, serde::Serialize)]
#[non_exhaustive]
pub struct MigrationFlags {
    /// Let Apache Mesos 1.11 agents register, and adopt their running tasks. After an election, reconciliation of
    /// unknown tasks then waits for --agent-reregister-timeout
    #[arg(long, help_heading = "Agents", env = "MESOLITH_ACCEPT_MESOS_AGENTS",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    pub accept_mesos_agents: bool,
}
