//! `mesolith agent show`: one agent's attributes, resources and tasks.

use std::collections::BTreeMap;
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::{Attribute, Resource, Task};
use serde::Serialize;

use super::task_row::{Names, TaskRow};
use super::{Masters, agent_list, block_on, details, holdings};
use crate::client::Leader;
use crate::plain::plain;
use crate::table;

/// Show an agent's attributes, resources, reservations and tasks
#[derive(Debug, Args)]
pub(crate) struct AgentShow {
    #[command(flatten)]
    masters: Masters,

    /// Agent id, its suffix such as S0, or a hostname
    agent: String,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
struct Report {
    agent_id: String,
    hostname: String,
    port: i32,
    state: &'static str,
    /// The version of Mesos's API.
    version: String,
    /// The agent's own version, as the web UI shows it.
    release: Option<String>,
    registered: Option<String>,
    domain: Option<String>,
    attributes: BTreeMap<String, String>,
    total: String,
    used: String,
    offered: String,
    reserved: BTreeMap<String, String>,
    volumes: Vec<String>,
    /// What its drain waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    drain: Vec<String>,
    tasks: Vec<TaskRow>,
}

impl AgentShow {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let report =
            block_on(self.report()).with_context(|| format!("cannot show agent {}", self.agent))?;
        table::print_report(&report, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn report(&self) -> anyhow::Result<Report> {
        let leader = self.masters.leader();
        let agent_id = leader.agent_id(&self.agent).await?;
        let agents = leader.agents_with_ids(&[&agent_id]).await?;
        let found = agent_list::with_states(agents)
            .find(|(_, it)| it.agent_info.id.as_ref().is_some_and(|id| id.value == agent_id));
        let Some((state, agent)) = found else {
            let fate = crate::resolve::unlisted::fate(&leader, "host", &self.agent).await;
            anyhow::bail!(fate.unwrap_or_else(|| "no such agent is registered".into()));
        };
        let (info, tasks) = (&agent.agent_info, tasks_on(&leader, &agent_id).await?);
        let names = Names::fetch(&leader, &tasks).await?;
        let mut reserved = BTreeMap::<_, Vec<_>>::new();
        for resource in &agent.total_resources {
            if let Some(reservation) = holdings::reservation(resource) {
                reserved.entry(reservation.role().to_owned()).or_default().push(resource);
            }
        }
        let disks = agent.total_resources.iter().filter_map(|it| it.disk.clone());
        let domain = info.domain.as_ref().and_then(|it| it.fault_domain.as_ref());
        // A principal may view agents without permission to read services.
        let waits = leader.call(routes::DRAIN.at(&agent_id)).await.unwrap_or_default().waits;
        let drain = waits.into_iter().map(|wait| wait.text).collect();
        let listed =
            leader.query::<serde_json::Value>("agents", &[("agent_id", agent_id.clone())]).await;
        Ok(Report {
            release: listed
                .ok()
                .and_then(|it| Some(it["items"][0]["version"].as_str()?.to_owned())),
            drain,
            agent_id,
            hostname: info.hostname.clone(),
            port: info.port(),
            state,
            version: agent.version.clone(),
            registered: agent.registered_time.map(|it| details::time(it.nanoseconds as f64 / 1e9)),
            domain: domain.map(|it| format!("{}/{}", it.region.name, it.zone.name)),
            attributes: info.attributes.iter().cloned().map(attribute).collect(),
            total: holdings::shown(&agent.total_resources),
            used: holdings::shown(&agent.allocated_resources),
            offered: holdings::shown(&agent.offered_resources),
            reserved: reserved
                .into_iter()
                .map(|(role, all)| (role, holdings::shown(all)))
                .collect(),
            volumes: disks.filter_map(|disk| Some(disk.persistence?.id)).collect(),
            tasks: tasks.iter().map(|task| TaskRow::new(task, &names)).collect(),
        })
    }
}

/// Returns the non-terminal tasks on an agent.
pub(super) async fn active_tasks(leader: &Leader, agent_id: &str) -> anyhow::Result<Vec<Task>> {
    let mut tasks = tasks_on(leader, agent_id).await?;
    tasks.retain(|it| !it.state().is_terminal());
    Ok(tasks)
}

/// Returns the tasks on an agent, including terminal ones whose update is not acknowledged.
async fn tasks_on(leader: &Leader, agent_id: &str) -> anyhow::Result<Vec<Task>> {
    let all = leader.tasks_of_agent(agent_id).await?;
    let all = all.tasks.into_iter().chain(all.unreachable_tasks);
    Ok(all.filter(|it| it.agent_id.value == agent_id).collect())
}

fn attribute(Attribute { name, scalar, ranges, set, text, .. }: Attribute) -> (String, String) {
    let unnamed = holdings::shown([&Resource { scalar, ranges, set, ..Resource::default() }]);
    (name, text.map_or_else(|| unnamed.trim_start_matches(':').to_owned(), |text| text.value))
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        details::fields(
            out,
            &[
                ("Agent", &self.agent_id),
                ("Host", &self.hostname),
                ("Port", &self.port.to_string()),
                ("State", self.state),
                ("Version", self.release.as_ref().unwrap_or(&self.version)),
                ("Registered", self.registered.as_deref().unwrap_or_default()),
                ("Domain", self.domain.as_deref().unwrap_or_default()),
                ("Attributes", &details::pairs(&self.attributes)),
                ("Total", &self.total),
                ("Used", &self.used),
                ("Offered", &self.offered),
                ("Reserved", &details::pairs(&self.reserved)),
                ("Volumes", &self.volumes.join(", ")),
            ],
        )?;
        for (index, line) in self.drain.iter().enumerate() {
            write!(out, "{}\n  {}", if index == 0 { "\n\nDrain:" } else { "" }, plain(line))?;
        }
        details::section(out, &self.tasks)
    }
}
