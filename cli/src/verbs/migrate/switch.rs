//! `mesolith migrate --switch` and `--switch-back`: move a cluster between the masters of Mesos and Mesolith.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use cli_client::client::{Leader, MasterSource, TakeoverStatus};
use cli_client::say::say;
use cli_client::table;
use protocol::v1::master::call::Type;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::preflight::{BLOCKS, Finding};
use super::registry::{Import, Registry};
use super::survey::Survey;
use super::{Migrate, UNREADABLE, members};

/// How long the leader may take to change its entry in ZooKeeper.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The agent flags that select features. Others may hold secrets, and are not sent.
const FEATURE_FLAGS: [&str; 2] = ["containerizers", "image_providers"];

#[derive(Deserialize)]
struct Checked {
    obstacles: Vec<Obstacle>,
}

#[derive(Deserialize)]
struct Obstacle {
    kind: String,
    id: String,
    reason: String,
}

impl Migrate {
    pub(super) async fn take_over(&self) -> anyhow::Result<()> {
        let leader = self.masters.leader();
        let status = leader.takeover().await?;
        if status.state == "switched" {
            say("the switch is already recorded");
        } else {
            let import = if self.from.is_empty() {
                ensure!(
                    self.force,
                    "--switch needs --from, or --force to check and import nothing"
                );
                Import::default()
            } else {
                Box::pin(self.prepare(&leader, &status)).await?
            };
            if self.dry_run {
                return Ok(());
            }
            leader.post_json("/takeover/switch", &import).await.context("cannot switch")?;
        }
        if wait_for_zookeeper(&leader, "first").await? {
            say(
                "switched: agents and zk:// frameworks now move to Mesolith; disable the Mesos masters",
            );
        } else {
            say("switched: stop the Mesos masters, and point agents and frameworks at Mesolith");
        }
        Ok(())
    }

    /// Runs the preflight, imports the settings, and returns the rest of the import.
    async fn prepare(&self, leader: &Leader, status: &TakeoverStatus) -> anyhow::Result<Import> {
        let survey = Box::pin(self.mesos_access()?.scope(Survey::read(&self.from))).await;
        let survey = survey.context(UNREADABLE)?;
        let mut blocking = survey.findings(Some(status.authenticates_frameworks));
        blocking.retain(Finding::blocks);
        blocking.extend(check_with_masters(leader, &survey).await?);
        if self.zookeeper_url().is_some() && status.zookeeper == "none" {
            let reason = "Mesos is published in ZooKeeper, and the Mesolith masters have no --zk";
            blocking.push(Finding::new("master", "--zk", BLOCKS, reason));
        }
        if !blocking.is_empty() && !self.force {
            table::print(&blocking, self.json.is_set)?;
            bail!("nothing was changed: remove these obstacles, or pass --force");
        }
        for Finding { kind, id, reason, .. } in &blocking {
            say(&format!("warning: {kind} {id}: {reason}"));
        }
        let mut import = survey.registry.as_ref().map_or_default(Registry::marks);
        for member in survey.members.iter().filter_map(members::Member::agent_id) {
            let flags = survey.daemons.agent_flags(member).into_iter().flatten();
            let flags = flags.filter(|(name, _)| FEATURE_FLAGS.contains(&name.as_str()));
            let flags: BTreeMap<_, _> =
                flags.map(|(name, value)| (name.clone(), value.clone())).collect();
            import.flags.insert(member.to_owned(), flags);
        }
        if let Some(path) = &self.save {
            members::save(&survey.members, path)?;
        }
        Box::pin(self.import_settings(import.steps().collect())).await?;
        Ok(import)
    }

    pub(super) async fn hand_back(&self) -> anyhow::Result<()> {
        if self.offline {
            let url = self.zookeeper_url().context("--offline needs the zk:// URL in --from")?;
            let removed = Box::pin(zookeeper::remove_persistent_entries(url)).await;
            let removed = removed.with_context(|| format!("cannot delete the entries at {url}"))?;
            say(&format!(
                "entries deleted: {removed}; a Mesolith leader that starts again will take the cluster back"
            ));
            return Ok(());
        }
        let leader = self.masters.leader();
        let status = leader.takeover().await?;
        if !self.force && status.state != "standby" {
            check_return(&leader, &status)
                .await
                .context("nothing was changed (--force overrides this)")?;
        }
        if self.dry_run {
            return Ok(());
        }
        leader
            .post_json("/takeover/switch-back", &json!({}))
            .await
            .context("cannot switch back")?;
        let is_published = wait_for_zookeeper(&leader, "unpublished").await?;
        if status.state == "standby" {
            say("the Mesolith masters already stand by");
        } else if is_published {
            say(
                "switched back: agents and zk:// frameworks now move to Mesos, and the Mesolith masters stand by",
            );
        } else {
            say(
                "switched back: point agents and frameworks at Mesos; the Mesolith masters stand by",
            );
        }
        Ok(())
    }

    fn zookeeper_url(&self) -> Option<&zookeeper::Url> {
        self.from.iter().find_map(|source| match source {
            MasterSource::ZooKeeper(url) => Some(url),
            MasterSource::Addresses(_) => None,
        })
    }
}

/// Asks the leader which clients its flags, credentials and ACLs would reject.
async fn check_with_masters(leader: &Leader, survey: &Survey) -> anyhow::Result<Vec<Finding>> {
    let agents = survey.state.get_agents.iter().flat_map(|it| &it.agents).map(|agent| {
        let id = agent.agent_info.id.clone().unwrap_or_default().value;
        let has_credential = survey.daemons.agent_flags(&id).map(|it| it.contains_key("credential"));
        json!({"id": id, "has_domain": agent.agent_info.domain.is_some(), "has_credential": has_credential})
    });
    let frameworks = survey.state.get_frameworks.iter().flat_map(|it| &it.frameworks);
    let frameworks = frameworks.filter(|it| it.connected).map(|it| &it.framework_info);
    let clients =
        json!({"agents": agents.collect::<Vec<_>>(), "frameworks": frameworks.collect::<Vec<_>>()});
    let response =
        leader.post_json("/takeover/check", &clients).await.context("cannot check the switch")?;
    let finding = |Obstacle { kind, id, reason }| {
        let kind = ["agent", "framework"].into_iter().find(|it| *it == kind).unwrap_or("master");
        Finding::new(kind, &id, BLOCKS, &reason)
    };
    Ok(serde_json::from_slice::<Checked>(&response)?.obstacles.into_iter().map(finding).collect())
}

/// Checks that Mesos can serve the whole cluster.
async fn check_return(leader: &Leader, status: &TakeoverStatus) -> anyhow::Result<()> {
    ensure!(
        status.zookeeper == "none" || !status.other_masters.is_empty(),
        "no Mesos master is published in ZooKeeper; start the Mesos masters first"
    );
    let listed = leader.operate(Type::GetAgents).await?.get_agents.unwrap_or_default();
    ensure!(
        listed.recovered_agents.is_empty(),
        "some agents have not registered with the leader yet"
    );
    let replaced = listed.agents.iter().filter(|it| !it.version.ends_with("+mesos"));
    let replaced: Vec<&str> = replaced.map(|it| it.agent_info.hostname.as_str()).collect();
    ensure!(
        replaced.is_empty(),
        "Mesolith agents cannot register with Mesos; roll them back: {}",
        replaced.join(", ")
    );
    Ok(())
}

/// Waits until the leader reports this place in ZooKeeper. Returns false if it uses none.
async fn wait_for_zookeeper(leader: &Leader, place: &str) -> anyhow::Result<bool> {
    let deadline = Instant::now() + PUBLISH_TIMEOUT;
    loop {
        let found = leader.takeover().await?.zookeeper;
        if found == place || found == "none" {
            return Ok(found == place);
        }
        ensure!(
            Instant::now() < deadline,
            "the switch is recorded, but the leader's ZooKeeper status is still '{found}'; it keeps trying, see its log"
        );
        sleep(POLL_INTERVAL).await;
    }
}
