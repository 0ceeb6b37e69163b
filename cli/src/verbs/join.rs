//! `mesolith join`: makes this host a node of a managed cluster.

use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use pki::client::{self, ClientError};
use pki::{JoinToken, Leaf};
use tokio::time::{Instant, sleep};

use super::connection::block_on;
use crate::node::host::Host;
use crate::node::setup::{self, HostFlags};
use crate::node::start;

/// How long reachable masters may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

const EXAMPLES: &str = "\
The token decides whether the host runs an agent, or a master and an agent. Running this again
changes nothing.

Examples:
  sudo mesolith join TOKEN            # from `mesolith init` or `mesolith node token create`
  sudo mesolith join TOKEN --ip 10.0.0.2 --agent-flag=--attributes=rack:a
  sudo mesolith join - < token.txt    # keeps the token out of the process list";

/// Add this host to a cluster that `mesolith init` has created
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Join {
    /// The join token, or - to read it from standard input. A host that has joined needs none
    token: Option<String>,

    #[command(flatten)]
    host: HostFlags,
}

impl Join {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mode = self.host.mode().context("cannot join the cluster")?;
        block_on(async {
            let host = self.prepare().await.context("cannot join the cluster")?;
            start::run(&host, mode, async || Ok(())).await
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

    async fn prepare(&self) -> anyhow::Result<Host> {
        let token = self.token()?;
        if let Some(mut host) = self.host.existing()? {
            token.iter().try_for_each(|token| check_same(&host, token))?;
            // The other modes find that out while they wait for the daemons.
            if self.host.mode()? == start::Mode::None {
                host.check_membership().await?;
            }
            self.host.update(&mut host)?;
            return Ok(host);
        }
        let token =
            token.context("a token is required; create one with `mesolith node token create`")?;
        let cluster = client::verify_cluster(&token).await.map_err(explain)?;
        let host = self.host.plan(token.role, Some(&cluster.0))?;
        let (dir, existed) = (host.dir(), [host.work_dir.exists(), host.dir().path().exists()]);
        setup::create(&host)?;
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            match client::join(&dir, &token, &cluster, &host.profile.node).await {
                Ok(()) => return host.save().map(|()| host),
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

/// Rejects a token that cannot be the one with which the host has joined.
fn check_same(host: &Host, token: &JoinToken) -> anyhow::Result<()> {
    let (dir, node, shown) = (host.dir(), &host.profile.node, host.work_dir.display());
    let is_trusted = pki::pem_certificates(&dir.trusted()?)
        .iter()
        .any(|it| pki::fingerprint(it) == token.authority);
    let is_rotated = Leaf::from_pem(&dir.certificate()?).is_some_and(|it| it.generation > 1);
    let is_known =
        is_trusted || (is_rotated && dir.masters()?.iter().any(|it| token.masters.contains(it)));
    let remedy = format!(
        "run `mesolith node remove {}`, stop the daemons and delete {shown} first",
        node.name
    );
    ensure!(is_known, "this host is a node of another cluster; {remedy}");
    ensure!(
        node.role == token.role,
        "this host has joined as {}, and the token is for {}s; {remedy}",
        node.role,
        token.role
    );
    Ok(())
}
