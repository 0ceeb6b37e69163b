//! `mesolith node upgrade`: rolls a package through the cluster.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use pki::Role;
use pki::api::NodeInfo;
use tokio::time::{Instant, sleep};

use super::connection::Masters;
use super::quorum;
use crate::client::{Leader, support};
use crate::say::{chain, say};
use crate::ssh::Installer;
use crate::times::parse_duration;

/// How long a host must stay healthy before the next one is upgraded, and how often that is checked.
const SETTLE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of entries by which a master that has caught up may lag.
const LAG_MAX: u64 = 1000;

const EXAMPLES: &str = "\
The followers go first, then the leader, then the agents. Tasks keep running. The upgrade stops at
the first host that does not become healthy; run it again to continue. Hosts that run the package
already are not restarted. Take a backup first.

A rolling upgrade spans one release. It is rejected before any host changes if a host or the
feature level is older than the previous release.

Examples:
  mesolith node upgrade mesolith_0.6.0_amd64.deb
  mesolith node upgrade --user admin --skip host7    # installs this executable";

/// Install a package on each host over SSH, one at a time, and restart its daemons
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Upgrade {
    /// A .deb, an RPM, a tarball or a bare executable. Default: this executable
    pub(super) package: Option<PathBuf>,

    /// The SSH user, which must be root or able to use sudo without a password. Default: that of your SSH configuration
    #[arg(long)]
    user: Option<String>,

    /// A flag of ssh with its value, such as --ssh-flag=-p2222. Can be repeated
    #[arg(long = "ssh-flag", value_name = "FLAG", allow_hyphen_values = true)]
    ssh_flags: Vec<String>,

    /// Leave this node out. Can be repeated
    #[arg(long, value_name = "NAME")]
    skip: Vec<String>,

    /// How long a host and the services may take to be healthy again
    #[arg(long, value_name = "DURATION", default_value = "5mins", value_parser = parse_duration)]
    timeout: Duration,

    #[command(flatten)]
    masters: Masters,
}

/// What works at one moment.
#[derive(Debug, Default)]
struct Health {
    nodes: Vec<NodeInfo>,
    feature_level: u32,
    /// The nodes whose master is unreachable or behind.
    lagging: BTreeSet<String>,
    /// The services that lack instances, and those that do not.
    degraded: BTreeSet<String>,
    serving: BTreeSet<String>,
}

impl Health {
    async fn read(leader: &Leader) -> anyhow::Result<Self> {
        let (nodes, status) = (
            leader.call(routes::NODES).await?.nodes,
            quorum::best(&leader.addresses().await?).await?,
        );
        let is_current = |node: &NodeInfo| {
            let at = |address: &str| {
                protocol::address::split(address)
                    .is_some_and(|(host, _)| host == node.name || host.parse() == Ok(node.ip))
            };
            let member = status.members.iter().find(|it| at(&it.address));
            member.is_some_and(|it| {
                it.node_id == status.leader
                    || (it.unreachable_ms == Some(0)
                        && it.matched_index + LAG_MAX >= status.committed_index)
            })
        };
        let lagging = nodes
            .iter()
            .filter(|it| it.role == Role::Master && !is_current(it))
            .map(|it| it.name.clone())
            .collect();
        let mut health =
            Self { nodes, feature_level: status.feature_level, lagging, ..Self::default() };
        for service in leader.call(routes::SERVICES).await?.services {
            let set = if service.serving + service.completed < service.desired {
                &mut health.degraded
            } else {
                &mut health.serving
            };
            set.insert(service.id);
        }
        Ok(health)
    }

    fn node(&self, name: &str) -> Option<&NodeInfo> {
        self.nodes.iter().find(|it| it.name == name)
    }

    /// Fails if this release cannot run beside the masters or beside any node, even a skipped one.
    fn check_supported(&self) -> Result<(), support::Unsupported> {
        // No master runs at a level that it does not know.
        support::check_level(self.feature_level)?;
        for node in &self.nodes {
            if let Some(release) = &node.release {
                support::check_release(&node.name, release)?;
            }
        }
        Ok(())
    }

    /// Fails if a node is not healthy, or a service has lost instances since `before`.
    fn check(&self, name: &str, before: &Self) -> anyhow::Result<()> {
        let node = self.node(name).context("it was removed")?;
        let has_agent =
            node.role == Role::Agent || before.node(name).is_some_and(|it| it.agent.is_some());
        ensure!(!self.lagging.contains(name), "its master is unreachable or behind");
        ensure!(!has_agent || node.agent.is_some(), "its agent is not connected");
        match self.degraded.intersection(&before.serving).next() {
            Some(service) => bail!("service {service} has lost instances"),
            None => Ok(()),
        }
    }
}

impl Upgrade {
    pub async fn run(self) -> anyhow::Result<()> {
        let (leader, installer) =
            (self.masters.leader(), Installer { ssh_flags: self.ssh_flags.clone() });
        let mut health = Health::read(&leader).await.context("cannot read the cluster's health")?;
        health.check_supported().context("cannot start a rolling upgrade")?;
        if let Some(unknown) = self.skip.iter().find(|it| health.node(it).is_none()) {
            bail!("cannot skip node '{unknown}': it does not exist");
        }
        let mut nodes: Vec<_> =
            health.nodes.iter().filter(|it| !self.skip.contains(&it.name)).cloned().collect();
        // A host at which an earlier run has stopped comes first.
        nodes.sort_by_key(|it| {
            (
                it.role == Role::Agent,
                health.check(&it.name, &health).is_ok(),
                it.quorum.as_deref() == Some("leader"),
            )
        });
        for (position, node) in nodes.iter().enumerate() {
            say(&format!("upgrading {} ({} of {})", node.name, position + 1, nodes.len()));
            let upgraded = Box::pin(self.upgrade(&leader, &installer, node, &health)).await;
            health = upgraded.with_context(|| {
                format!(
                    "stopped at {}; fix the cause and run this again, or pass --skip",
                    node.name
                )
            })?;
        }
        say(&format!("{} of {} nodes run the package", nodes.len(), health.nodes.len()));
        Ok(())
    }

    async fn upgrade(
        &self,
        leader: &Leader,
        installer: &Installer,
        node: &NodeInfo,
        before: &Health,
    ) -> anyhow::Result<Health> {
        if node.role == Role::Master {
            let masters = before.nodes.iter().filter(|it| it.role == Role::Master).count();
            let others: Vec<&str> =
                before.lagging.iter().map(String::as_str).filter(|it| *it != node.name).collect();
            ensure!(
                others.is_empty() || masters - others.len() - 1 > masters / 2,
                "its restart would leave no majority, because the master of {} is unreachable or behind",
                others.join(" and ")
            );
            if others.is_empty()
                && before.node(&node.name).is_some_and(|it| it.quorum.as_deref() == Some("leader"))
            {
                quorum::hand_over(&leader.addresses().await?)
                    .await
                    .context("cannot transfer leadership")?;
            }
        }
        let package = self.package.clone().unwrap_or_else(|| "/proc/self/exe".into());
        installer
            .upgrade((&node.name, node.ip), self.user.as_deref(), &package, before.feature_level)
            .await?;
        let (began, mut healthy_since) = (Instant::now(), None);
        loop {
            match Health::read(leader)
                .await
                .and_then(|now| now.check(&node.name, before).map(|()| now))
            {
                Ok(now) if healthy_since.get_or_insert_with(Instant::now).elapsed() >= SETTLE => {
                    return Ok(now);
                }
                Ok(_) => {}
                Err(error) if began.elapsed() >= self.timeout => {
                    bail!("it is not healthy after {:?}: {}", self.timeout, chain(&error))
                }
                Err(_) => healthy_since = None,
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a cluster whose agent `host2` has reported a release.
    fn check(feature_level: u32, release: Option<&str>) -> Result<(), String> {
        let node = |name: &str, role, release: Option<&str>| NodeInfo {
            name: name.into(),
            role,
            ip: [10, 0, 0, 1].into(),
            quorum: None,
            agent: None,
            ca_generation: 1,
            expires_ms: 0,
            release: release.map(Into::into),
            problems: Vec::new(),
            is_probing: false,
        };
        let nodes =
            vec![node("host1", Role::Master, Some("0.5.0")), node("host2", Role::Agent, release)];
        let health = Health { nodes, feature_level, ..Health::default() };
        health.check_supported().map_err(|error| error.to_string())
    }

    #[test]
    fn a_rolling_upgrade_spans_one_release() {
        for (level, release, cause) in [
            (6, "0.5.0", "the cluster is at feature level 6"),
            (0, "0.5.0", "the cluster is at feature level 1"),
            (7, "0.4.0", "host2 runs release 0.4.0"),
            (8, "0.3.12", "host2 runs release 0.3.12"),
        ] {
            let error = check(level, Some(release)).expect_err(cause);
            assert!(error.starts_with(cause), "{error}");
            assert!(
                error.contains("to 0.5.0 first") && error.contains("stop all daemons"),
                "{error}"
            );
        }
    }

    #[test]
    fn the_previous_release_and_later_ones_can_be_mixed() {
        for release in [Some("0.5.0"), Some("0.6.0-rc.1"), Some("0.10.0"), Some("1.0.0"), None] {
            assert_eq!([check(7, release), check(8, release)], [Ok(()), Ok(())], "{release:?}");
        }
    }
}
