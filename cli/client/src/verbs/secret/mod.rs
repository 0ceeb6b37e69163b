//! `mesolith secret`: stores the secrets of services and jobs, and manages the keys that encrypt them.

mod key;
mod set;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use platform_state::secrets::{check_name, normalize};
use routes::types;
use serde::Serialize;

use super::{Masters, block_on};
use crate::client::Leader;
use crate::host::RunOnHost;
use crate::say::say;
use crate::table::{self, Row};

const EXAMPLES: &str = "\
No command prints a value. Changing one updates the services that use it, and `service rollback`
returns a service to the earlier value.

Examples:
  printf %s hunter2 | mesolith secret set shop/password
  mesolith service run shop/web --image shop --secret PASSWORD=shop/password
  mesolith secret key export /safe/mesolith.keys";

/// Store secrets for services and jobs
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Secret {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Set(set::Set),
    /// List the secrets, with the services and jobs that use them
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Remove a secret that no service or job uses, with all its values
    #[command(visible_alias = "rm")]
    Remove {
        /// Secret name, such as shop/password
        #[arg(value_parser = name)]
        name: String,
    },
    /// List, export, import and rotate the keys that encrypt secrets and private keys
    #[command(subcommand)]
    Key(key::Verb),
}

impl Secret {
    pub(super) fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Set(verb) => return verb.run(leader).await.context("cannot set the secret"),
                Verb::List { json } => {
                    list(leader, json.is_set).await.context("cannot list secrets")?;
                }
                Verb::Remove { name } => {
                    leader
                        .call(routes::REMOVE_SECRET.at(&name))
                        .await
                        .context("cannot remove the secret")?;
                    say(&format!("removed the secret {name}"));
                }
                Verb::Key(verb) => verb.run(leader, on_host).await?,
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

fn name(text: &str) -> Result<String, String> {
    check_name(normalize(text)).map(|()| normalize(text).to_owned())
}

async fn list(leader: &Leader, json: bool) -> anyhow::Result<()> {
    let types::Secrets { secrets } = leader.call(routes::SECRETS).await?;
    Ok(table::print(&secrets.into_iter().map(SecretRow).collect::<Vec<_>>(), json)?)
}

#[derive(Serialize)]
struct SecretRow(types::Secret);

impl Row for SecretRow {
    const HEADINGS: &'static [&'static str] = &["NAME", "VERSION", "USED BY"];

    fn cells(&self) -> Vec<String> {
        let types::Secret { name, version, services, outdated_services, jobs, .. } = &self.0;
        let note =
            |id: &String| if outdated_services.contains(id) { " (earlier value)" } else { "" };
        let services = services.iter().map(|id| format!("{id}{}", note(id)));
        let users: Vec<String> =
            services.chain(jobs.iter().map(|it| format!("job {it}"))).collect();
        vec![name.clone(), version.clone(), table::or_dash(&users.join(", "))]
    }
}
