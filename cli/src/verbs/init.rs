//! `mesolith init`: makes this host the first node of a managed cluster.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use cli_client::say::{chain, say};
use cli_client::verbs::block_on;
use cli_client::verbs::node::parse_lifetime;
use pki::api::NewToken;
use pki::{Authority, Role};

use super::init_restore::{self, RecoveryFlags};
use super::init_unused::LateSnapshots;
use crate::node::host::Host;
use crate::node::setup::{self, HostFlags};
use crate::node::{login, packages, start};

/// The first join tokens, with their hosts and their validity in hours. That for masters controls the cluster, and stays in
/// the terminal's history.
const FIRST_TOKENS: [(Role, &str, u64); 2] =
    [(Role::Agent, "each further agent", 24), (Role::Master, "two further masters", 2)];
const CERTIFICATE_LIFETIME_MS: u64 = 90 * 24 * 3_600_000;

/// The file that marks a host on which `--restore` may be repeated.
const RESTORED: &str = "node/restored-from";

const EXAMPLES: &str = "\
The cluster has TLS, authentication, authorization and an encrypted network. Running this again changes nothing.

Examples:
  sudo mesolith init                  # prints the commands for the other hosts
  sudo mesolith init --ip 10.0.0.1 --alt-name cluster.example.org
  sudo mesolith init --foreground --work-dir /srv/mesolith
  sudo --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY \\
    mesolith init --restore s3:https://s3.example.org/backups --key-file recovery.key
  sudo mesolith init --no-start       # for an existing cluster; then restart its daemons with --node-dir";

/// Create a secure cluster, with this host as its first master and agent
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Init {
    #[command(flatten)]
    host: HostFlags,

    /// How long certificates are valid. Nodes renew them after half of it. Default: 90days
    #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
    certificate_lifetime: Option<u64>,

    /// Use the CA in this copy of another master's node/authority.json, on the further masters of an existing cluster
    #[arg(
        long,
        value_name = "PATH",
        conflicts_with = "certificate_lifetime",
        requires = "no_start"
    )]
    authority: Option<PathBuf>,

    /// Send the containers' traffic between hosts in plaintext, through VXLAN instead of `WireGuard`
    #[arg(long, conflicts_with_all = ["repository", "no_start"])]
    no_encryption: bool,

    #[command(flatten)]
    recovery: RecoveryFlags,
}

impl Init {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mode = self.host.mode().context("cannot create a cluster")?;
        block_on(async {
            let began = pki::now();
            let host = self.prepare(mode).await.context("cannot create a cluster")?;
            let late = LateSnapshots::read(&host);
            start::run(&host, (mode, start::Occasion::Repetition), async || {
                announce(host.clone()).await?;
                if self.recovery.repository.is_none() {
                    return Ok(());
                }
                let restored = login::as_administrator(&host, async |leader| {
                    init_restore::follow(leader, began.0, &late).await
                })
                .await;
                match restored
                    .context("the cluster runs, but lacks volumes; see `mesolith backup status`")
                {
                    // An error would stop the daemons.
                    Err(error) if mode == start::Mode::Foreground => say(&chain(&error)),
                    result => result?,
                }
                Ok(())
            })
            .await
        })?;
        Ok(ExitCode::SUCCESS)
    }

    async fn prepare(&self, mode: start::Mode) -> anyhow::Result<Host> {
        if let Some(host) = self.host.existing()? {
            let name = &host.profile.node.name;
            ensure!(
                host.profile.is_founder,
                "this host has joined one as node '{name}'; run `mesolith leave` first"
            );
            ensure!(
                self.recovery.repository.is_none() || host.work_dir.join(RESTORED).exists(),
                "this host is node '{name}' of a cluster; restore on a new host, or with another --work-dir"
            );
            let lifetime = host.dir().authority()?.map(|it| it.lifetime_ms);
            if self.certificate_lifetime.is_some_and(|it| Some(it) != lifetime) {
                say(
                    "--certificate-lifetime is ignored; to change it, use `mesolith node rotate-ca`",
                );
            }
            if self.no_encryption {
                say(
                    "--no-encryption is ignored; to change it, use `mesolith network configure --encryption`",
                );
            }
            return self.host.update(&host, Role::Master, None).await;
        }
        let (mut host, now) = (self.host.plan(Role::Master, None)?, pki::now());
        if mode != start::Mode::None {
            packages::provide_for_backups(mode == start::Mode::Systemd)?;
        }
        let runs_agent = host.profile.agent_port.is_some() && mode != start::Mode::None;
        if self.no_encryption {
            host.profile.master_flags.push("--no-network-encryption".into());
        } else if runs_agent && self.recovery.repository.is_none() {
            packages::provide_wireguard(mode == start::Mode::Systemd).context(
                "cannot encrypt the cluster network; install WireGuard, or pass --no-encryption",
            )?;
        }
        let authority = match (&self.recovery.repository, &self.authority) {
            (Some(location), _) => {
                if mode == start::Mode::Systemd {
                    packages::install_missing()?;
                }
                let authority = Box::pin(self.recovery.download(location, &host))
                    .await
                    .context("cannot restore the backup")?;
                std::fs::write(host.work_dir.join(RESTORED), location)?;
                authority
            }
            (None, Some(path)) => {
                let read =
                    || anyhow::Ok(serde_json::from_slice::<Authority>(&std::fs::read(path)?)?);
                read().with_context(|| format!("cannot read a CA from {}", path.display()))?
            }
            (None, None) => Authority::generate(
                self.certificate_lifetime.unwrap_or(CERTIFICATE_LIFETIME_MS),
                now,
            )?,
        };
        setup::create(&host)?;
        let (dir, node) = (host.dir(), &host.profile.node);
        dir.adopt(&authority, &authority.certificate, node, now)?;
        dir.set_masters(&[host.master_address()])?;
        host.save()?;
        Ok(host)
    }
}

/// Logs the caller in and prints the join commands, unless an earlier run has.
async fn announce(mut host: Host) -> anyhow::Result<()> {
    if host.profile.is_announced {
        say("to add a host, run `mesolith node add HOST`; to log in again, `mesolith node login`");
        return Ok(());
    }
    if let Err(error) = login::log_in(&host).await {
        say(&format!("cannot log in: {}; retry with `mesolith node login`", chain(&error)));
    }
    let commands = login::as_administrator(&host, async |leader| {
        let mut commands = String::new();
        for (role, hosts, hours) in FIRST_TOKENS {
            let request = NewToken { role, ttl_ms: hours * 3_600_000 };
            let created = leader.call(routes::CREATE_JOIN_TOKEN.with(&request)).await?;
            let token = created.token.unwrap_or_default();
            writeln!(
                commands,
                "# Within {hours} hours, run as root on {hosts}:\nmesolith join {token}"
            )?;
        }
        Ok(commands)
    });
    let commands = commands.await.context("cannot create the join tokens")?;
    let address = host.master_address();
    say(&format!(
        "the web UI is at https://{address}/; `mesolith token create` prints a token to sign in"
    ));
    if !host.work_dir.join(RESTORED).exists() {
        say("no data has a backup on another disk until you run `mesolith backup enable`");
    }
    say(
        "add two masters over SSH with `mesolith node add --role master HOST HOST`, or join hosts yourself:",
    );
    io::stdout().write_all(commands.as_bytes())?;
    host.profile.is_announced = true;
    host.save()
}
