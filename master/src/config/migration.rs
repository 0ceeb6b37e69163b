//! The flags for a migration from Apache Mesos.

use clap::Args;

/// The flags for a migration from Apache Mesos.
#[derive(Clone, Debug, Args, serde::Serialize)]
pub struct MigrationFlags {
    /// Let Apache Mesos 1.11 agents register, and adopt their running tasks. After an election, reconciliation of
    /// unknown tasks then waits for --agent-reregister-timeout. Without --await-switch, the masters take over as soon as
    /// those of Mesos have left ZooKeeper
    #[arg(long, help_heading = "Agents", env = "MESOLITH_ACCEPT_MESOS_AGENTS",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    pub accept_mesos_agents: bool,
    /// Stand by until `mesolith migrate --switch`: publish no leader in ZooKeeper, and accept no frameworks and no Apache
    /// Mesos agents. Implies --accept-mesos-agents
    #[arg(long, help_heading = "Agents", env = "MESOLITH_AWAIT_SWITCH",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    pub await_switch: bool,
}

impl MigrationFlags {
    pub(crate) fn accepts_mesos_agents(&self) -> bool {
        self.accept_mesos_agents || self.await_switch
    }
}
