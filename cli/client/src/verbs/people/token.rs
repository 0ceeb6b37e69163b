//! `mesolith token`: creates, lists and revokes access tokens.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Context;
use clap::{ArgGroup, Args, Subcommand};
use identity::api::{NewToken, TokenInfo, Tokens};
use identity::token::{Bearer, is_id};
use protocol::duration_text;
use serde::Serialize;

use super::login;
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row};
use crate::verbs::{Masters, block_on};

const EXAMPLES: &str = "\
A token has the permissions of its principal. Only administrators create one for another principal.
Anybody else's new token expires and is revoked with the token that created it.
A principal named metrics:NAME may read only the masters' metrics.

Examples:
  mesolith token create alice
  mesolith token create ci-shop --ttl 365days --description 'deploys from main'
  mesolith token revoke --principal alice";

/// Create, list and revoke the tokens of people and CI
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Token {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a token and print it; it cannot be shown again
    Create {
        /// Principal that the token authenticates [default: your own]
        principal: Option<String>,

        /// Lifetime, at most 5 years [default: 90days]
        #[arg(long, value_name = "DURATION", value_parser = duration_text::parse)]
        ttl: Option<Duration>,

        /// Note that `token list` shows
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,

        /// Print JSON with the token's id and expiry
        #[arg(long)]
        json: bool,
    },
    /// List your valid tokens and sessions; an administrator sees everybody's
    #[command(visible_alias = "ls")]
    List {
        /// Include the tokens that expired or were revoked in the last 30 days
        #[arg(long, short)]
        all: bool,

        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Revoke a token and those that depend on it, and end their open streams
    #[command(group = ArgGroup::new("tokens").required(true))]
    Revoke {
        /// Id from `token list`, or the complete token
        #[arg(group = "tokens")]
        id: Option<String>,

        /// Revoke all tokens and sessions of this principal
        #[arg(long, value_name = "NAME", group = "tokens")]
        principal: Option<String>,
    },
}

#[derive(Serialize)]
struct Listed(TokenInfo);

impl Row for Listed {
    const HEADINGS: &'static [&'static str] =
        &["ID", "PRINCIPAL", "KIND", "STATE", "EXPIRES", "CREATOR", "DESCRIPTION"];

    fn cells(&self) -> Vec<String> {
        let TokenInfo { id, principal, kind, state, expires, creator, description, .. } = &self.0;
        [id, principal, kind, state, expires, creator, description].map(String::clone).into()
    }
}

impl Token {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Create { principal, ttl, description, json } => {
                    let (ttl_seconds, description) =
                        (ttl.map(|it| it.as_secs()), description.unwrap_or_default());
                    let request = NewToken { principal, ttl_seconds, description };
                    create(leader, &request, json).await.context("cannot create the token")
                }
                Verb::List { all, json } => {
                    let listed = leader.call(routes::TOKENS).await;
                    let tokens = listed.context("cannot list the tokens")?.tokens.into_iter();
                    let rows: Vec<_> =
                        tokens.filter(|it| all || it.state == "valid").map(Listed).collect();
                    Ok(table::print(&rows, json.is_set)?)
                }
                Verb::Revoke { id, principal } => {
                    revoke(leader, id, principal).await.context("cannot revoke the token")
                }
            }
        }))
    }
}

async fn create(leader: &Leader, request: &NewToken, json: bool) -> anyhow::Result<()> {
    let created = leader.call(routes::CREATE_TOKEN.with(request)).await?;
    if json {
        return Ok(table::print_object(&created)?);
    }
    writeln!(io::stdout(), "{}", created.token)?;
    let TokenInfo { id, principal, expires, parent, .. } = created.info;
    let bound = parent.map_or_default(|it| format!(", or with your token {it}"));
    say(&format!("token {id} of {principal} expires at {expires}{bound}"));
    if !platform_state::people::is_metrics_reader(&principal) {
        let command = login::command_for(leader).await;
        say(&format!("its holder logs in with: {command} --token-file -"));
    }
    Ok(())
}

async fn revoke(
    leader: &Leader,
    id: Option<String>,
    principal: Option<String>,
) -> anyhow::Result<()> {
    let request = if let Some(id) = id {
        // A secret must not reach the master's log.
        let id = id.parse::<Bearer>().map_or(id, |it| it.id().to_owned());
        anyhow::ensure!(
            is_id(&id),
            "expected an id from `mesolith token list`, or --principal NAME"
        );
        routes::REVOKE_TOKEN.at(&id)
    } else {
        routes::REVOKE_TOKENS.query("principal", &principal.unwrap_or_default())
    };
    let Tokens { tokens } = leader.call(request).await?;
    if tokens.is_empty() {
        say("no valid token was left to revoke");
    }
    for token in tokens {
        say(&format!("revoked {} {} of {}", token.kind, token.id, token.principal));
    }
    Ok(())
}
