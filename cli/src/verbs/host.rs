//! Runs the subcommands that the client crate parses and cannot run.

use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use anyhow::Context;
use cli_client::host::HostCommand;
use cli_client::verbs::block_on;
use journal::BackupScope;

use super::{journal_backup, key_export};
use crate::node::daemons::Daemon;
use crate::node::host::Host;
use crate::node::{change, login};

pub(super) fn run(command: HostCommand) -> anyhow::Result<ExitCode> {
    let scope = |without_history| {
        if without_history { BackupScope::WithoutHistory } else { BackupScope::Full }
    };
    match command {
        HostCommand::AddNodes(add) => block_on(add.run())?,
        HostCommand::UpgradeNodes(upgrade) => block_on(upgrade.run())?,
        HostCommand::LogIn { work_dir } => {
            block_on(async { login::log_in(&Host::open(&work_dir)?).await })
                .context("cannot log in")?;
        }
        HostCommand::RunDaemon { is_master, work_dir, flags } => {
            let daemon = if is_master { Daemon::Master } else { Daemon::Agent };
            let host = block_on(change::follow(&Host::open(&work_dir)?))?;
            let error = daemon.command(&host)?.args(flags).exec();
            return Err(error).with_context(|| format!("cannot run the {}", daemon.name()));
        }
        HostCommand::CreateBackup { source, dir, without_history, json } => {
            return journal_backup::create(&source, &dir, scope(without_history), json);
        }
        HostCommand::RestoreBackup { backup, keys, target, without_history, json } => {
            return journal_backup::restore(&backup, &keys, &target, scope(without_history), json);
        }
        HostCommand::RecoverQuorum { survivor, json } => {
            return journal_backup::recover(&survivor, json);
        }
        HostCommand::ExportKeys { work_dir, file } => {
            key_export::export(&work_dir, &file).context("cannot export the keys")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
