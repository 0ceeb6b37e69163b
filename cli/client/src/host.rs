//! The subcommands that the client parses and only the whole binary can run.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::client::{Address, Leader};
use crate::verbs::node_add::Add;
use crate::verbs::node_upgrade::Upgrade;

/// The default of `--work-dir`.
pub const WORK_DIR: &str = "/var/lib/mesolith";

/// Runs a [`HostCommand`], or rejects it in the client-only binary.
pub type RunOnHost = fn(HostCommand) -> anyhow::Result<ExitCode>;

/// A command that opens a journal or a node's directory, or that installs the running executable on other hosts.
#[derive(Debug)]
pub enum HostCommand {
    AddNodes(Add),
    /// An upgrade without a package.
    UpgradeNodes(Upgrade),
    LogIn {
        work_dir: PathBuf,
    },
    RunDaemon {
        is_master: bool,
        work_dir: PathBuf,
        flags: Vec<String>,
    },
    CreateBackup {
        source: Leader,
        dir: PathBuf,
        without_history: bool,
        json: bool,
    },
    RestoreBackup {
        backup: PathBuf,
        keys: KeyFlags,
        target: FirstMaster,
        without_history: bool,
        json: bool,
    },
    RecoverQuorum {
        survivor: FirstMaster,
        json: bool,
    },
    ExportKeys {
        work_dir: PathBuf,
        file: PathBuf,
    },
}

impl HostCommand {
    /// Names the command for an error message.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::AddNodes(_) => "`node add`",
            Self::UpgradeNodes(_) => "`node upgrade` without a package",
            Self::LogIn { .. } => "`node login`",
            Self::RunDaemon { .. } => "`node run`",
            Self::CreateBackup { .. } => "`backup create`",
            Self::RestoreBackup { .. } => "`backup restore`",
            Self::RecoverQuorum { .. } => "`quorum recover`",
            Self::ExportKeys { .. } => "`secret key export`",
        }
    }
}

/// The encryption keys of a restore.
#[derive(Debug, Args)]
pub struct KeyFlags {
    /// Output of `secret key export`; required if the backup has encrypted values
    #[arg(long, value_name = "FILE")]
    pub keys: Option<PathBuf>,
    /// Restore although keys are missing; their values stay unreadable until `secret key import`
    #[arg(long)]
    pub without_keys: bool,
}

/// The first master of a recovered quorum.
#[derive(Debug, Args)]
pub struct FirstMaster {
    /// Work directory of the new quorum's first master
    #[arg(long, value_name = "DIR")]
    pub work_dir: PathBuf,
    /// Address at which the other masters will reach that master
    #[arg(long, value_name = "HOST:PORT")]
    pub address: Address,
}
