//! `mesolith join`: makes this host a node of a managed cluster.

use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use cli_client::verbs::block_on;
use pki::client::{self, ClientError};
use pki::{JoinToken, Leaf, Role};
use tokio::time::{Instant, sleep};

use crate::node::host::Host;
use crate::node::setup::{self, HostFlags};
use crate::node::start::{self, Occasion};
use crate::node::{change, packages};

/// How long reachable masters may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

const EXAMPLES: &str = "\
The token decides whether the host runs an agent, or a master and an agent. On a host that has
joined, this applies the given flags in place, and follows a change of its address.

Examples:
  sudo mesolith join TOKEN            # from `mesolith init` or `mesolith node token create`
  sudo mesolith join TOKEN --ip 10.0.0.2 --agent-flag=--attributes=rack:a
  sudo mesolith join - < token.txt    # keeps the token out of the process list
  sudo mesolith join MASTER_TOKEN     # on an agent: adds a master
  sudo mesolith join --ip 10.1.0.2    # on a node: moves it to another address, with its tasks";

/// Add this host to a cluster that `mesolith init` has created, or change its node
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Join {
    /// The join token, or - to read it from standard input. A host that has joined needs none
    token: Option<String>,

    /// On a master's host, leave the quorum and keep only the agent. This rotates the CA
    #[arg(long, conflicts_with = "token")]
    demote: bool,

    /// Restart the systemd units that run another executable than this one, as after an upgrade. Tasks keep running
    #[arg(long, conflicts_with_all = ["foreground", "no_start"])]
    restart: bool,

    #[command(flatten)]
    host: HostFlags,
}

impl Join {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mode = self.host.mode().context("cannot join the cluster")?;
        block_on(async {
            let (host, occasion) = self.prepare().await.context("cannot join the cluster")?;
            start::run(&host, (mode, occasion), async || Ok(())).await
        })?;
        Ok(ExitCode::SUCCESS)
    }

    fn token(&self) -> anyhow::Result<Option<JoinToken>> {
        let mut text = self.token.clone();
        if let Some(line) = text.as_mut().filter(|it| *it == "-") {
            line.clear();
            std::io::stdin().read_line(line).context("cannot read the token")?;
        }
        Ok(text.map(|it| it.trim().trim_start_matches("mesolith join ").parse()).transpose()?)
    }

    async fn update(
        &self,
        host: &Host,
        token: Option<&JoinToken>,
    ) -> anyhow::Result<(Host, Occasion)> {
        let role = if self.demote {
            Role::Agent
        } else {
            token.map_or(host.profile.node.role, |it| it.role)
        };
        ensure!(
            self.demote || (host.profile.node.role, role) != (Role::Master, Role::Agent),
            "this host has joined as master, and the token is for agents; to end its master, pass --demote"
        );
        if let Some(token) = token {
            reconnect(host, token).await?;
        }
        // The other modes find that out while they wait for the daemons.
        if self.host.mode()? == start::Mode::None {
            host.check_membership().await?;
        }
        let updated = self.host.update(host, role, token).await?;
        change::repeat_lost(&updated, token).await?;
        let occasion = if self.restart {
            Occasion::Upgrade
        } else if updated.profile.node.ip == host.profile.node.ip {
            Occasion::Repetition
        } else {
            Occasion::Arrival
        };
        Ok((updated, occasion))
    }

    async fn prepare(&self) -> anyhow::Result<(Host, Occasion)> {
        let token = self.token()?;
        if let Some(host) = self.host.existing()? {
            return self.update(&host, token.as_ref()).await;
        }
        let token =
            token.context("a token is required; create one with `mesolith node token create`")?;
        let cluster = client::verify_cluster(&token).await.map_err(explain)?;
        let host = self.host.plan(token.role, Some(&cluster.master))?;
        let mode = self.host.mode()?;
        if mode != start::Mode::None {
            packages::provide_for_backups(mode == start::Mode::Systemd)?;
        }
        let (dir, existed) = (host.dir(), [host.work_dir.exists(), host.dir().path().exists()]);
        setup::create(&host)?;
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            match client::join(&dir, &token, &cluster, &host.profile.node).await {
                Ok(()) => return host.save().map(|()| (host, Occasion::Arrival)),
                // The key is kept, because the leader may have recorded it.
                Err(ClientError::Unavailable(_)) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                Err(error @ ClientError::Rejected(_)) => {
                    // The rejection is the error to report.
                    let _ = (!existed[1]).then(|| fs::remove_dir_all(dir.path()));
                    let _ = (!existed[0]).then(|| fs::remove_dir(&host.work_dir));
                    return Err(error.into());
                }
                Err(error) => return Err(explain(error)),
            }
        }
    }
}

fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Unavailable(cause) => {
            anyhow!(
                "no leading master responds ({cause}); check that the masters run and that their port is open"
            )
        }
        other => other.into(),
    }
}

/// Finds the cluster through a token, unless the host trusts its CA, knows one of its masters, and is not rejected there.
async fn reconnect(host: &Host, token: &JoinToken) -> anyhow::Result<()> {
    let dir = host.dir();
    let (trusted, certificate) = (dir.trusted()?, dir.certificate()?);
    let is_trusted =
        pki::pem_certificates(&trusted).iter().any(|it| pki::fingerprint(it) == token.authority);
    let is_known = dir.masters()?.iter().any(|it| token.masters.contains(it));
    if is_trusted && is_known && host.check_membership().await.is_ok() {
        return Ok(());
    }
    let is_rotated = Leaf::from_pem(&certificate).is_some_and(|it| it.generation > 1);
    let cluster = match client::verify_cluster(token).await {
        Ok(cluster) => cluster,
        // The token with which the host has joined can be from before a rotation, or name former masters.
        Err(_) if is_trusted || (is_rotated && is_known) => return Ok(()),
        Err(error) => {
            return Err(
                explain(error).context("the token is not for the cluster that this host knows")
            );
        }
    };
    match client::reconnect(&dir, &cluster, &token.masters).await {
        Err(ClientError::Rejected(_)) => {
            ensure!(
                pki::are_related(
                    &(trusted + &certificate),
                    &format!("{}{}", cluster.trusted, cluster.chain)
                ),
                "this host is a node of another cluster; run `mesolith leave` first"
            );
            client::join(&dir, token, &cluster, &host.profile.node).await.map_err(explain)
        }
        result => result.map_err(explain),
    }
}
