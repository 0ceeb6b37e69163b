//! `mesolith sso`: configures single sign-on.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use identity::api::SsoSettings;
use protocol::duration_text;
use serde::Serialize;

use super::browser::CALLBACK_PORT;
use super::login::{command_for, read_secret};
use crate::client::{self, Leader};
use crate::say::say;
use crate::table;
use crate::verbs::details::fields;
use crate::verbs::{Masters, block_on};

const EXAMPLES: &str = "\
A user of the provider becomes the principal sso:NAME, and its groups can be members of namespaces
as group:NAME.

Examples:
  mesolith sso configure --issuer https://id.example.org --client-id mesolith --client-secret-file -
  mesolith namespace grant shop operator group:shop-developers";

/// Configure single sign-on with an OIDC provider
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Sso {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Set the provider, replacing all earlier settings, and print the redirect URIs to register there
    Configure(Box<Configure>),
    /// Show the settings
    Show {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Let another account sign in as a principal, with all its permissions, and end the principal's sessions
    Forget {
        /// Principal, such as `sso:ann@example.org`
        #[arg(required_unless_present = "all")]
        principal: Option<String>,

        /// Forget the accounts of all principals, as after a change of the provider
        #[arg(long, conflicts_with = "principal")]
        all: bool,
    },
    /// Turn single sign-on off, and end its sessions
    #[command(visible_alias = "rm")]
    Remove,
}

#[derive(Debug, Args)]
struct Configure {
    /// Issuer URL of the provider
    #[arg(long, value_name = "URL")]
    issuer: String,

    /// Id of the client that is registered at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,

    /// File with the client's secret, or - for stdin; omit it for a public client
    #[arg(long, value_name = "PATH")]
    client_secret_file: Option<PathBuf>,

    /// Verify the provider against the CA certificates in this PEM file [default: the public CAs and the masters' own]
    #[arg(long, value_name = "PATH")]
    issuer_ca_file: Option<PathBuf>,

    /// Claim that names the user; users must be unable to choose its value [default: email]
    #[arg(long, value_name = "CLAIM")]
    username_claim: Option<String>,

    /// Accept email addresses that the provider has not verified; users must be unable to choose theirs
    #[arg(long)]
    trust_unverified_email: bool,

    /// Claim that lists the user's groups; dots select a nested one [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,

    /// Scope to request besides openid (repeatable) [default: email, profile and groups, if supported]
    #[arg(long = "scope", value_name = "NAME")]
    scopes: Vec<String>,

    /// Let only the members of this group sign in (repeatable) [default: every user of the provider]
    #[arg(long = "allow-group", value_name = "NAME")]
    allowed_groups: Vec<String>,

    /// Lifetime of a session, after which the provider confirms the user and its groups again [default: 12hrs]
    #[arg(long, value_name = "DURATION", value_parser = duration_text::parse)]
    session_ttl: Option<Duration>,

    /// Accept an issuer without TLS, which lets anybody on its network sign in as any user
    #[arg(long)]
    allow_http: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    #[serde(flatten)]
    settings: SsoSettings,
    redirect_uris: Vec<String>,
}

impl Sso {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Configure(verb) => {
                    verb.run(leader).await.context("cannot configure single sign-on")
                }
                Verb::Show { json } => {
                    let settings = leader.call(routes::SSO).await;
                    print(leader, settings.context("cannot show single sign-on")?, json.is_set)
                        .await
                }
                Verb::Forget { principal, all } => {
                    let request = match &principal {
                        Some(name) => routes::FORGET_SUBJECTS.query("principal", name),
                        None => routes::FORGET_SUBJECTS.query("all", &all),
                    };
                    leader.call(request).await.map(drop).context("cannot forget the account")
                }
                Verb::Remove => {
                    let removed = leader.call(routes::REMOVE_SSO).await;
                    removed.map(drop).context("cannot remove single sign-on")
                }
            }
        }))
    }
}

impl Configure {
    async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        let settings = SsoSettings {
            issuer: self.issuer,
            client_id: self.client_id,
            client_secret: self.client_secret_file.as_deref().map(secret).transpose()?,
            ca: self.issuer_ca_file.as_deref().map(client::read_ca).transpose()?,
            username_claim: self.username_claim,
            groups_claim: self.groups_claim,
            scopes: self.scopes,
            allowed_groups: self.allowed_groups,
            session_seconds: self.session_ttl.map(|it| it.as_secs()),
            allow_http: self.allow_http,
            trust_unverified_email: self.trust_unverified_email.then_some(true),
        };
        print(leader, leader.call(routes::CONFIGURE_SSO.with(&settings)).await?, false).await?;
        say(&format!("users log in with: {} --sso", command_for(leader).await));
        if settings.allowed_groups.is_empty() && leader.call(routes::AUTHORITY).await.is_err() {
            say(
                "warning: every user of the provider gets what the ACLs give any principal; see --allow-group",
            );
        }
        Ok(())
    }
}

fn secret(path: &Path) -> anyhow::Result<String> {
    let text = if path == Path::new("-") {
        read_secret("Client secret")?
    } else {
        client::read_small(path)?
    };
    ensure!(
        !text.trim().is_empty(),
        "the client secret is empty; omit --client-secret-file for a public client"
    );
    Ok(text.trim().to_owned())
}

async fn print(leader: &Leader, settings: SsoSettings, json: bool) -> anyhow::Result<()> {
    let scheme = if client::trust().is_some() { "https" } else { "http" };
    let default_port = if client::trust().is_some() { ":443" } else { ":80" };
    let masters = leader.addresses().await?;
    let pages = masters
        .iter()
        .map(|it| format!("{scheme}://{}/", it.as_str().trim_end_matches(default_port)));
    let redirect_uris =
        [format!("http://127.0.0.1:{CALLBACK_PORT}/callback")].into_iter().chain(pages).collect();
    table::print_report(&Report { settings, redirect_uris }, json)?;
    let is_remote = |it: std::net::SocketAddr| !it.ip().is_loopback();
    if !json && masters.iter().any(|it| it.as_str().parse().is_ok_and(is_remote)) {
        say(
            "Google rejects IP addresses other than 127.0.0.1; there, register a DNS name of the masters and open the web UI by it",
        );
    }
    Ok(())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = &self.settings;
        let lifetime =
            duration_text::format(Duration::from_secs(it.session_seconds.unwrap_or_default()));
        let addresses = match it.trust_unverified_email {
            Some(true) => "all",
            Some(false) => "verified ones",
            None => {
                "all that are not marked as unverified; configure again to require verification"
            }
        };
        fields(
            f,
            &[
                ("Issuer", &it.issuer),
                ("Client id", &it.client_id),
                ("Client secret", it.client_secret.as_deref().unwrap_or("none")),
                ("Username claim", it.username_claim.as_deref().unwrap_or_default()),
                ("Email addresses", addresses),
                ("Groups claim", it.groups_claim.as_deref().unwrap_or_default()),
                ("Scopes", &it.scopes.join(" ")),
                ("Allowed groups", &it.allowed_groups.join(", ")),
                ("Session lifetime", &lifetime),
                ("Redirect URIs", &self.redirect_uris.join(" ")),
            ],
        )
    }
}
