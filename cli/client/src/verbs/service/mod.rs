//! `mesolith service`: runs and manages services on the built-in scheduler.

mod adopt;
mod apply;
mod archive;
mod autoscale;
mod change;
mod delays;
mod deploy;
mod deployments;
mod differences;
mod exec;
mod failover;
mod field_change;
mod follow;
mod import;
mod inspect;
mod logs;
mod port_forward;
mod run;
mod submissions;
mod update;
mod volumes;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};

use crate::resolve::workload::ServiceId;

pub(super) use self::deploy::{DeployFlags, Submission, ensure_allowed, print_prediction};
pub(super) use self::follow::WaitFlags;
pub(super) use self::inspect::print_last_known;
pub(super) use self::logs::listed_tasks;
pub(crate) use self::port_forward::PortForward;
use super::{Masters, block_on};

const EXAMPLES: &str = "\
A command that starts a deployment shows its progress, and exits with 0 if it succeeds or its
canaries wait for promotion, and with 1 otherwise. Ctrl-C leaves the deployment running.

Examples:
  mesolith service run web --instances 3 -- 'python3 -m http.server $PORT'
  mesolith service apply web.yaml
  mesolith service update web --mem 1G
  mesolith service list
  mesolith service rollback web";

/// Run, update and inspect long-running services
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Service {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Run(Box<run::Run>),
    Update(Box<update::Update>),
    Apply(apply::Apply),
    #[command(visible_alias = "ls")]
    List(inspect::List),
    /// Show a service with its instances and what it waits for, or the services of a group
    Show(inspect::Inspect),
    /// List the versions of a service, with their changes and outcomes
    History(inspect::Inspect),
    Deployments(deployments::Deployments),
    Scale(change::Scale),
    Restart(change::Restart),
    Rollback(change::Rollback),
    Promote(change::Promote),
    Cancel(change::Cancel),
    #[command(visible_alias = "log")]
    Logs(logs::Logs),
    Exec(exec::Exec),
    #[command(visible_alias = "rm")]
    Remove(change::Remove),
    Volumes(volumes::List),
    /// Replace the volumes of a service or group by a backup, on another host if theirs is lost
    Restore {
        /// Service id, or the path of a group
        #[arg(value_name = "SERVICE")]
        id: ServiceId,
        #[command(flatten)]
        flags: super::backups::restore::RestoreFlags,
    },
    Wipe(volumes::Wipe),
    MoveVolumes(volumes::Move),
    AcceptVolumes(volumes::Accept),
    ExportVolume(archive::Export),
    ImportVolume(archive::Import),
    Import(import::Import),
    Adopt(adopt::Adopt),
}

impl Service {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Run(verb) => {
                    Box::pin(verb.run(leader)).await.context("cannot run the service")
                }
                Verb::Update(verb) => {
                    Box::pin(verb.run(leader)).await.context("cannot update the service")
                }
                Verb::Deployments(verb) => {
                    verb.run(leader).await.context("cannot list deployments")
                }
                Verb::Apply(verb) => verb.run(leader).await,
                Verb::List(verb) => verb.run(leader).await.context("cannot list services"),
                Verb::Show(verb) => verb.show(leader).await.context("cannot show the service"),
                Verb::History(verb) => {
                    verb.history(leader).await.context("cannot show the history")
                }
                Verb::Scale(verb) => {
                    Box::pin(verb.run(leader)).await.context("cannot scale the service")
                }
                Verb::Restart(verb) => verb.run(leader).await.context("cannot restart the service"),
                Verb::Rollback(verb) => verb.run(leader).await.context("cannot roll back"),
                Verb::Promote(verb) => {
                    verb.run(leader).await.context("cannot promote the canaries")
                }
                Verb::Cancel(verb) => {
                    verb.run(leader).await.context("cannot cancel the deployment")
                }
                Verb::Logs(verb) => verb.run(leader).await.context("cannot read the logs"),
                Verb::Exec(verb) => verb.run(leader).await.context("cannot run the command"),
                Verb::Remove(verb) => verb.run(leader).await.context("cannot remove the service"),
                Verb::Volumes(verb) => verb.run(leader).await.context("cannot list volumes"),
                Verb::Restore { id, flags } => {
                    flags.run(leader, id.0).await.context("cannot restore the volumes")
                }
                Verb::Wipe(verb) => verb.run(leader).await.context("cannot destroy the volumes"),
                Verb::MoveVolumes(verb) => {
                    verb.run(leader).await.context("cannot move the volumes")
                }
                Verb::AcceptVolumes(verb) => {
                    verb.run(leader).await.context("cannot accept the volumes")
                }
                Verb::ExportVolume(verb) => {
                    verb.run(leader).await.context("cannot export the volume")
                }
                Verb::ImportVolume(verb) => {
                    verb.run(leader).await.context("cannot import the volume")
                }
                Verb::Import(verb) => verb.run(leader).await.context("cannot import from Marathon"),
                Verb::Adopt(verb) => verb.run(leader).await.context("cannot adopt the framework"),
            }
        }))
    }
}
