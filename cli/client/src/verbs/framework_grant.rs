//! `mesolith framework create`, `principals` and `revoke`: the principals under which Mesos frameworks run.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use identity::api::NewToken;
use routes::types::FrameworkGrant;
use scheduler_admission::text::{Quantities, quantities};
use serde::Serialize;

use super::role::set_limits;
use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Create(Create),
    /// List the principals that `framework create` has created
    Principals {
        #[command(flatten)]
        masters: Masters,
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Revoke the permissions and credentials of a framework's principal; `teardown` kills its tasks
    Revoke {
        #[command(flatten)]
        masters: Masters,
        /// Principal
        name: String,
    },
}

/// Create a framework's principal and role, and print its credential as JSON
///
/// Its tasks are not confined like a member's. Running this again replaces the settings, and prints another credential.
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    masters: Masters,

    /// Principal
    name: String,

    /// Role that it may use, with its descendants [default: the principal]
    #[arg(long)]
    role: Option<String>,

    /// Unix user that its tasks may run as; repeatable
    #[arg(long, default_value = "nobody")]
    user: Vec<String>,

    /// Limit the role's resources, such as 'cpus:8;mem:16384'
    #[arg(long, value_name = "QUANTITIES", value_parser = quantities)]
    quota: Option<Quantities>,

    /// Accept its scheduler calls without TLS, as pymesos needs. The network can then read its credential
    #[arg(long)]
    allow_plaintext: bool,

    /// Lifetime of the credential, at most 5 years
    #[arg(long, value_name = "DURATION", default_value = "1825days", value_parser = protocol::duration_text::parse)]
    ttl: Duration,
}

#[derive(Serialize)]
struct Listed {
    principal: String,
    #[serde(flatten)]
    grant: FrameworkGrant,
}

impl Row for Listed {
    const HEADINGS: &'static [&'static str] = &["PRINCIPAL", "ROLE", "USERS", "TLS"];

    fn cells(&self) -> Vec<String> {
        let FrameworkGrant { role, users, allow_plaintext } = &self.grant;
        let tls = if *allow_plaintext { "optional" } else { "required" };
        vec![self.principal.clone(), role.clone(), users.join(","), tls.into()]
    }
}

impl Verb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(Box::pin(async {
            match self {
                Self::Create(verb) => verb.run().await.context("cannot create the framework")?,
                Self::Principals { masters, json } => {
                    let listed = masters.leader().call(routes::FRAMEWORK_GRANTS).await;
                    let all = listed.context("cannot list the principals")?.principals.into_iter();
                    let rows: Vec<_> =
                        all.map(|(principal, grant)| Listed { principal, grant }).collect();
                    table::print(&rows, json.is_set)?;
                }
                Self::Revoke { masters, name } => {
                    revoke(&masters.leader(), &name)
                        .await
                        .context("cannot revoke the principal")?;
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

impl Create {
    async fn run(self) -> anyhow::Result<()> {
        let Self { masters, name, role, user, quota, allow_plaintext, ttl } = self;
        let (leader, role) = (&masters.leader(), role.unwrap_or_else(|| name.clone()));
        let grant = FrameworkGrant { role: role.clone(), users: user, allow_plaintext };
        leader.call(routes::GRANT_FRAMEWORK.at(&name).with(&grant)).await?;
        if let Some(limits) = quota {
            set_limits(leader, &role, limits).await?;
        }
        let (principal, ttl_seconds) = (Some(name.clone()), Some(ttl.as_secs()));
        let request = NewToken { principal, ttl_seconds, description: "framework".into() };
        let created = leader.call(routes::CREATE_TOKEN.with(&request)).await?;
        table::print_object(&serde_json::json!({"principal": name, "secret": created.token}))?;
        let (users, expires) = (grant.users.join(" or "), created.info.expires);
        say(&format!("subscribe with the role {role} and the user {users}, until {expires}"));
        if !allow_plaintext {
            say("the framework must use TLS; `mesolith context ca` prints the CA");
        }
        Ok(())
    }
}

async fn revoke(leader: &Leader, name: &str) -> anyhow::Result<()> {
    let known = leader.call(routes::FRAMEWORK_GRANTS).await?.principals;
    anyhow::ensure!(known.contains_key(name), "`framework principals` does not list it");
    if leader.call(routes::TOKENS).await?.tokens.iter().any(|token| token.principal == name) {
        leader.call(routes::REVOKE_TOKENS.query("principal", &name)).await?;
    }
    // Last, so that an interrupted command can be repeated.
    leader.call(routes::REVOKE_FRAMEWORK.at(name)).await?;
    say(&format!(
        "revoked {name}; its tasks run until its failover timeout or `framework teardown`"
    ));
    Ok(())
}
