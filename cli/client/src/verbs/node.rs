//! `mesolith node`: adds, lists, upgrades and removes nodes, manages join tokens and rotates the CA.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use pki::api::{NewToken, NodeInfo, Nodes, Revoke, Rotate, TokenInfo};
use routes::types::StartRetirement;
use tokio::time::{Instant, sleep};

use super::connection::{Masters, block_on};
use super::details::time_ms;
use super::discard::Discard;
use super::node_add::{Add, RoleFlag};
use super::node_inspect::Inspect;
use super::node_upgrade::Upgrade;
use super::operation;
use crate::client::Leader;
use crate::host::{HostCommand, RunOnHost, WORK_DIR};
use crate::say::say;
use crate::table::{self, Row};
use crate::times::parse_duration;

/// How long a rotation is followed. Nodes that run renew within seconds.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Add, list, upgrade, drain and remove the hosts of a cluster that `mesolith init` has created, and manage join tokens and the CA
#[derive(Debug, Args)]
pub(crate) struct Node {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Add(Add),
    Upgrade(Upgrade),
    Drain(super::drain::NodeDrain),
    /// List the nodes and their certificates
    #[command(visible_alias = "ls")]
    List(Output),
    Inspect(Inspect),
    /// Lock a node out: kill its tasks, and take its master out of the quorum. For a master, this also rotates the CA
    #[command(visible_alias = "rm")]
    Remove {
        /// The node's name
        name: String,
        /// Remove it although it has tasks or pushed images. If its agent is out of contact, also give up all its data
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        discard: Discard,
        /// Check the removal and print its plan, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        masters: Masters,
    },
    /// Create, list and revoke join tokens
    #[command(subcommand)]
    Token(Token),
    /// Replace the CA and all certificates while the cluster runs. This revokes all join tokens
    RotateCa {
        /// Change how long certificates are valid
        #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
        certificate_lifetime: Option<u64>,
        #[command(flatten)]
        masters: Masters,
    },
    /// On a master's host, as root: log in as the administrator `admin`
    Login {
        /// The --work-dir of `init` or `join`
        #[arg(long, value_name = "PATH", default_value = WORK_DIR)]
        work_dir: PathBuf,
    },
    /// Run one of this host's daemons, as its systemd unit does
    Run {
        #[arg(value_parser = ["master", "agent"])]
        daemon: String,
        /// The --work-dir of `init` or `join`
        #[arg(long, value_name = "PATH", default_value = WORK_DIR)]
        work_dir: PathBuf,
        /// Further flags of the daemon, such as --check
        #[arg(last = true)]
        flags: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
enum Token {
    /// Print the `mesolith join` command with a new token, with which any number of hosts can join
    Create {
        #[command(flatten)]
        role: RoleFlag,
        /// How long the token is valid, at most 366days
        #[arg(long, value_name = "DURATION", default_value = "24hrs", value_parser = parse_duration)]
        ttl: Duration,
        #[command(flatten)]
        output: Output,
    },
    /// List the tokens that are valid
    #[command(visible_alias = "ls")]
    List(Output),
    /// Revoke a token. The nodes that have joined with it stay
    Revoke {
        /// The token's id, or the token
        id: String,
        #[command(flatten)]
        masters: Masters,
    },
}

#[derive(Debug, Args)]
struct Output {
    #[command(flatten)]
    json: table::JsonFlag,
    #[command(flatten)]
    masters: Masters,
}

/// Parses the lifetime of certificates into milliseconds.
pub fn parse_lifetime(text: &str) -> Result<u64, String> {
    parse_duration(text).and_then(pki::check_lifetime)
}

impl Node {
    pub(super) fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        match self.action {
            Action::Add(add) => return on_host(HostCommand::AddNodes(add)),
            Action::Upgrade(upgrade) if upgrade.package.is_none() => {
                return on_host(HostCommand::UpgradeNodes(upgrade));
            }
            Action::Upgrade(upgrade) => block_on(upgrade.run())?,
            Action::Drain(drain) => return drain.run(),
            Action::List(output) => block_on(list(&output)).context("cannot list the nodes")?,
            Action::Inspect(inspect) => block_on(inspect.run())?,
            Action::Remove { name, force, discard, dry_run, masters } => {
                let request = StartRetirement { force, discard: discard.names };
                let removal = remove(masters.leader(), &name, request, dry_run);
                block_on(removal).with_context(|| format!("cannot remove node '{name}'"))?;
            }
            Action::Token(token) => block_on(token.run())?,
            Action::RotateCa { certificate_lifetime, masters } => {
                block_on(rotate(masters.leader(), certificate_lifetime))
                    .context("cannot rotate the CA")?;
            }
            Action::Login { work_dir } => return on_host(HostCommand::LogIn { work_dir }),
            Action::Run { daemon, work_dir, flags } => {
                return on_host(HostCommand::RunDaemon {
                    is_master: daemon == "master",
                    work_dir,
                    flags,
                });
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Token {
    async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { role, ttl, output } => {
                let role = role.get();
                let request =
                    NewToken { role, ttl_ms: ttl.as_millis().try_into().unwrap_or(u64::MAX) };
                let created =
                    output.masters.leader().call(routes::CREATE_JOIN_TOKEN.with(&request)).await;
                let created = created.context("cannot create a join token")?;
                if output.json.is_set {
                    return Ok(table::print_object(&created)?);
                }
                say(&format!(
                    "token {} is valid until {}; on each new {role}, run as root:",
                    created.id,
                    time_ms(created.expires_ms)
                ));
                writeln!(
                    io::stdout(),
                    "mesolith join {}",
                    crate::plain::plain(&created.token.unwrap_or_default())
                )?;
            }
            Self::List(output) => {
                let tokens = output.masters.leader().call(routes::JOIN_TOKENS).await;
                table::print(&tokens.context("cannot list the join tokens")?, output.json.is_set)?;
            }
            Self::Revoke { id, masters } => {
                let request =
                    Revoke { id: id.parse::<pki::JoinToken>().map_or(id, |token| token.id) };
                let revoked = masters.leader().call(routes::REVOKE_JOIN_TOKEN.with(&request)).await;
                revoked.context("cannot revoke the join token")?;
                say(&format!("revoked join token {}", request.id));
            }
        }
        Ok(())
    }
}

async fn list(output: &Output) -> anyhow::Result<()> {
    let nodes: Nodes = output.masters.leader().call(routes::NODES).await?;
    if output.json.is_set {
        return Ok(table::print_object(&nodes)?);
    }
    table::print(&nodes.nodes, false)?;
    for problem in nodes.nodes.iter().flat_map(|it| &it.problems) {
        say(&format!("warning: {problem}"));
    }
    let rotating = if nodes.is_rotating { "; the previous CA is still trusted" } else { "" };
    say(&format!("CA {} has the hash {}{rotating}", nodes.ca_generation, nodes.ca_hash));
    Ok(())
}

async fn remove(
    leader: Leader,
    name: &str,
    request: StartRetirement,
    is_dry_run: bool,
) -> anyhow::Result<()> {
    let submission = routes::RETIRE_NODE.at(name).with(&request);
    if is_dry_run {
        return operation::dry_run(&leader, submission).await;
    }
    let before = leader.call(routes::NODES).await?;
    // The node may have the only master that this client knows.
    let masters = leader.call(routes::AUTHORITY).await?.masters;
    let leader = leader.with_masters(masters.iter().filter_map(|it| it.parse().ok()).collect());
    operation::follow(&leader, &leader.call(submission).await?.operation, None).await?;
    say(&format!("removed node '{name}'; to clean up its host, run `mesolith leave` there"));
    if before.nodes.iter().any(|node| node.name == name && node.role == pki::Role::Master) {
        say(
            "a master knows the CA's key, so the CA has been rotated and all join tokens are revoked",
        );
        follow_rotation(&leader).await;
    }
    Ok(())
}

async fn rotate(leader: Leader, certificate_lifetime_ms: Option<u64>) -> anyhow::Result<()> {
    let before = leader.call(routes::NODES).await?;
    let request = Rotate { from_generation: Some(before.ca_generation), certificate_lifetime_ms };
    let after = leader.call(routes::ROTATE_CA.with(&request)).await?;
    say(&format!(
        "CA {} has the hash {}; all join tokens are revoked",
        after.ca_generation, after.ca_hash
    ));
    follow_rotation(&leader).await;
    Ok(())
}

/// Reports when the previous CA is retired. The rotation is committed, so a failure here is no error.
async fn follow_rotation(leader: &Leader) {
    let deadline = Instant::now() + ROTATION_TIMEOUT;
    // A caller with a certificate of the previous CA is rejected at the end.
    while let Ok(nodes) = leader.call(routes::NODES).await {
        if !nodes.is_rotating {
            return say(
                "all nodes have new certificates, and the previous CA is no longer trusted",
            );
        }
        if Instant::now() >= deadline {
            let behind = nodes.nodes.iter().filter(|it| it.ca_generation < nodes.ca_generation);
            let names: Vec<&str> = behind.map(|it| &*it.name).take(10).collect();
            return say(&format!(
                "not renewed yet: {}. The previous CA is trusted for at most ten minutes; these nodes renew when they return",
                names.join(", ")
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Row for NodeInfo {
    const HEADINGS: &'static [&'static str] =
        &["NAME", "IP", "ROLE", "QUORUM", "AGENT", "CA", "CERTIFICATE EXPIRES", "RELEASE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.ip.to_string(),
            self.role.to_string(),
            self.quorum.clone().unwrap_or_else(|| "-".to_owned()),
            if self.agent.is_some() { "connected" } else { "absent" }.to_owned(),
            self.ca_generation.to_string(),
            time_ms(self.expires_ms),
            self.release.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    }
}

impl Row for TokenInfo {
    const HEADINGS: &'static [&'static str] = &["ID", "ROLE", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        vec![self.id.clone(), self.role.to_string(), time_ms(self.expires_ms)]
    }
}
