//! `mesolith compose`: runs a Compose file on the cluster.

mod attach;
mod checkout;
mod config;
mod control;
mod copy;
mod deletions;
mod down;
mod earlier_logs;
mod exec;
mod images;
mod inspect;
mod leftovers;
mod list;
mod logins;
mod project;
mod pulled;
mod records;
mod recreate;
mod releases;
mod restore;
mod rollback;
mod run;
mod scope;
mod scripts;
mod seeds;
mod stack;
mod stored;
mod submission;
mod tags;
mod trial;
mod up;
mod waits;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};

use self::project::ProjectFlags;
use super::{Masters, block_on};
use crate::client::Leader;

const EXAMPLES: &str = "\
A project is a group of services. Without -f, the nearest compose.yaml is used, with its
compose.override.yaml. Commands other than up, run, build, pull and config also work with only -p.

Examples:
  mesolith compose up -d
  mesolith compose -f compose.yaml -f production.yaml up --dry-run
  mesolith compose logs -f web
  mesolith compose rollback
  mesolith compose down";

/// Run the application of a Compose file
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Compose {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    project: ProjectFlags,

    #[command(flatten)]
    _display: scripts::DisplayFlags,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Up(up::Up),
    Down(down::Down),
    Rm(down::Rm),
    Ps(inspect::Ps),
    Logs(inspect::Logs),
    Exec(exec::Exec),
    Run(run::Run),
    Stop(control::Stop),
    Start(control::Start),
    Restart(control::Restart),
    Kill(control::Kill),
    Releases(releases::Releases),
    Rollback(rollback::Rollback),
    Restore(restore::Restore),
    Config(config::Config),
    Build(images::Build),
    Pull(images::Pull),
    Cp(copy::Cp),
    Ls(list::Ls),
    Top(exec::Top),
    Version(scripts::Version),
}

impl Verb {
    /// Rejects a command that could change another project with the same name.
    async fn check_checkout(&self, leader: &Leader, flags: &ProjectFlags) -> anyhow::Result<()> {
        match self {
            Self::Run(_)
            | Self::Stop(_)
            | Self::Start(_)
            | Self::Kill(_)
            | Self::Restart(_)
            | Self::Restore(_)
            | Self::Pull(_)
            | Self::Build(_) => Box::pin(checkout::check_files(leader, flags)).await,
            // `up`, `down`, `rm` and `rollback` send the checkout with their change, `exec` and `cp` check it beside their
            // first read, and the others change nothing.
            _ => Ok(()),
        }
    }
}

impl Compose {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let (leader, project) = (&self.masters.leader(), &self.project);
        // A pipeline should not fail because of a slow election.
        let waiting = &leader.clone().with_election_timeout(super::operation::OUTAGE_TIMEOUT);
        block_on(Box::pin(async {
            self.verb.check_checkout(leader, project).await?;
            match self.verb {
                Verb::Up(verb) => {
                    Box::pin(verb.run(waiting, project)).await.context("cannot deploy the project")
                }
                Verb::Down(verb) => {
                    verb.run(waiting, project).await.context("cannot remove the project")
                }
                Verb::Rm(verb) => {
                    verb.run(leader, project).await.context("cannot remove the services")
                }
                Verb::Version(verb) => verb.run(),
                Verb::Ps(verb) => {
                    verb.run(leader, project).await.context("cannot list the services")
                }
                Verb::Logs(verb) => verb.run(leader, project).await.context("cannot read the logs"),
                Verb::Exec(verb) => {
                    verb.run(leader, project).await.context("cannot run the command")
                }
                Verb::Run(verb) => {
                    Box::pin(verb.run(leader, project)).await.context("cannot run the command")
                }
                Verb::Stop(verb) => {
                    verb.run(leader, project).await.context("cannot stop the services")
                }
                Verb::Start(verb) => {
                    verb.run(leader, project).await.context("cannot start the services")
                }
                Verb::Kill(verb) => {
                    verb.run(leader, project).await.context("cannot signal the services")
                }
                Verb::Restart(verb) => {
                    verb.run(leader, project).await.context("cannot restart the services")
                }
                Verb::Releases(verb) => {
                    verb.run(leader, project).await.context("cannot list the releases")
                }
                Verb::Rollback(verb) => {
                    verb.run(waiting, project).await.context("cannot roll back")
                }
                Verb::Restore(verb) => verb.run(leader, project).await,
                Verb::Config(verb) => verb.run(project).context("cannot load the project"),
                Verb::Pull(verb) => verb.run(leader, project).await,
                Verb::Cp(verb) => verb.run(leader, project).await.context("cannot copy the files"),
                Verb::Ls(verb) => verb.run(leader, project).await.context("cannot list projects"),
                Verb::Top(verb) => verb.run(leader, project).await.context("cannot list processes"),
                Verb::Build(verb) => {
                    verb.run(leader, project).await.context("cannot build the images")
                }
            }
        }))
    }
}
