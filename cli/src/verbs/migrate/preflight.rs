//! `mesolith migrate --preflight`: lists what in a running Mesos cluster blocks the switch or will behave differently.

use std::char::REPLACEMENT_CHARACTER;
use std::collections::BTreeSet;

use cli_client::table::Row;
use protocol::v1::master::response::GetState;
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::{ContainerInfo, Resource, image};
use serde::Serialize;

/// One problem of an agent, framework, executor, task, flag or module.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Finding {
    pub(super) kind: &'static str,
    pub(super) id: String,
    /// `blocks` the switch of the masters, `fails` on Mesolith, `differs`, or is `unchecked`.
    pub(super) effect: &'static str,
    pub(super) reason: String,
    /// For a flag or module: `master` or `agent`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) daemon: Option<&'static str>,
    /// For a flag or module: the `host:port` of each daemon that has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) hosts: Vec<String>,
}

type Problem = (&'static str, &'static str);

pub(super) const BLOCKS: &str = "blocks";
pub(super) const FAILS: &str = "fails";
pub(super) const DIFFERS: &str = "differs";
pub(super) const UNCHECKED: &str = "unchecked";

/// Maximum number of hosts in a row of the table. `--json` has all of them.
const SHOWN_HOSTS_MAX: usize = 3;

impl Row for Finding {
    const HEADINGS: &'static [&'static str] = &["KIND", "ID", "EFFECT", "REASON"];

    fn cells(&self) -> Vec<String> {
        let reason = match (self.daemon, self.hosts.as_slice()) {
            (None, _) => self.reason.clone(),
            (Some(daemon), [host]) => format!("{} [{daemon} {host}]", self.reason),
            (Some(daemon), hosts) => {
                let count = hosts.len();
                let shown = hosts[..count.min(SHOWN_HOSTS_MAX)].join(", ");
                let more = if count > SHOWN_HOSTS_MAX { ", …" } else { "" };
                format!("{} [{count} {daemon}s: {shown}{more}]", self.reason)
            }
        };
        vec![self.kind.into(), self.id.clone(), self.effect.into(), reason]
    }
}

impl Finding {
    pub(super) fn new(kind: &'static str, id: &str, effect: &'static str, reason: &str) -> Self {
        let (id, reason) = (id.to_owned(), reason.to_owned());
        Self { kind, id, effect, reason, daemon: None, hosts: Vec::new() }
    }

    pub(super) fn blocks(&self) -> bool {
        self.effect == BLOCKS
    }
}

/// Returns the findings for the state of a Mesos master.
pub(super) fn findings(state: &GetState) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |kind, id: &str, problems: Vec<Problem>| {
        let finding = |(effect, reason): Problem| Finding::new(kind, id, effect, reason);
        if id.contains(REPLACEMENT_CHARACTER) {
            found.push(finding((
                DIFFERS,
                "its id is not UTF-8, so Mesolith cannot kill it or acknowledge its updates",
            )));
        }
        found.extend(problems.into_iter().map(finding));
    };
    let tasks = state.get_tasks.iter().flat_map(|it| &it.tasks);
    let executors = state.get_executors.iter().flat_map(|it| &it.executors);
    let busy: BTreeSet<&str> = tasks
        .map(|it| &*it.agent_id.value)
        .chain(executors.map(|it| &*it.agent_id.value))
        .collect();
    for agent in state.get_agents.iter().flat_map(|it| &it.agents) {
        let id = agent.agent_info.id.clone().unwrap_or_default().value;
        let is_hidden = !agent.allocated_resources.is_empty() && !busy.contains(id.as_str());
        let reason = "its tasks cannot be checked, because the principal may not view them";
        add("agent", &id, [of_agent(agent), applicable([(is_hidden, BLOCKS, reason)])].concat());
    }
    let frameworks = state.get_frameworks.iter().flat_map(|it| &it.frameworks);
    for framework in frameworks.filter(|it| !it.connected) {
        let reason = "it is disconnected; its tasks are killed unless it subscribes within its failover timeout";
        let id = framework.framework_info.id.clone().unwrap_or_default();
        add("framework", &id.value, vec![(DIFFERS, reason)]);
    }
    for executor in state.get_executors.iter().flat_map(|it| &it.executors) {
        let info = &executor.executor_info;
        add(
            "executor",
            &info.executor_id.value,
            of_workload(&info.resources, info.container.as_ref()),
        );
    }
    for task in state.get_tasks.iter().flat_map(|it| &it.tasks) {
        add("task", &task.task_id.value, of_workload(&task.resources, task.container.as_ref()));
    }
    found
}

fn applicable<const N: usize>(problems: [(bool, &'static str, &'static str); N]) -> Vec<Problem> {
    let found = problems.into_iter().filter(|(applies, ..)| *applies);
    found.map(|(_, effect, reason)| (effect, reason)).collect()
}

fn of_agent(agent: &Agent) -> Vec<Problem> {
    applicable([
        (!agent.version.starts_with("1.11."), BLOCKS, "only agents of Mesos 1.11 can register"),
        (
            agent.agent_info.domain.is_some(),
            DIFFERS,
            "it has a domain, so the masters need --domain",
        ),
        (!agent.resource_providers.is_empty(), DIFFERS, "its resource providers are not offered"),
        (agent.deactivated(), DIFFERS, "it is drained or deactivated, which only --switch imports"),
        (
            agent.total_resources.iter().any(|it| {
                String::from_utf8_lossy(&protocol::json::to_vec(it)).contains(REPLACEMENT_CHARACTER)
            }),
            DIFFERS,
            "a reservation or volume has text that is not UTF-8, so none of them can be changed",
        ),
    ])
}

fn of_workload(resources: &[Resource], container: Option<&ContainerInfo>) -> Vec<Problem> {
    let has_provider = resources.iter().any(|it| it.provider_id.is_some());
    let docker = container.and_then(|it| it.docker.as_ref());
    let image = container.and_then(|it| it.mesos.as_ref()?.image.as_ref());
    let mut sources =
        container.iter().flat_map(|it| &it.volumes).filter_map(|it| it.source.as_ref());
    applicable([
        (has_provider, BLOCKS, "it uses a resource provider, so its agent cannot be adopted"),
        (
            image.is_some_and(|it| it.r#type() == image::Type::Appc),
            FAILS,
            "APPC images are not supported",
        ),
        (sources.any(|it| it.csi_volume.is_some()), FAILS, "CSI volumes are not supported"),
        (
            docker.is_some(),
            DIFFERS,
            "Mesolith agents run DOCKER containers without a Docker daemon",
        ),
        (
            docker.is_some_and(|it| it.privileged == Some(true)),
            DIFFERS,
            "Mesolith agents need --docker-allow-privileged",
        ),
    ])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_affected_agents_and_tasks_are_listed() {
        let agent = |id: &str, version: &str| {
            let info = json!({"hostname": "h", "id": {"value": id}});
            json!({"agent_info": info, "active": true, "version": version})
        };
        let task = |id: &str, image: &str| {
            json!({"name": id, "task_id": {"value": id}, "framework_id": {"value": "f"}, "agent_id": {"value": "new"},
                "state": "TASK_RUNNING", "container": {"type": "MESOS", "mesos": {"image": {"type": image}}}})
        };
        let mut hidden = agent("hidden", "1.11.0");
        hidden["allocated_resources"] =
            json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]);
        let state = json!({
            "get_agents": {"agents": [agent("old", "1.9.0"), agent("new", "1.11.0"), hidden]},
            "get_tasks": {"tasks": [task("oci", "DOCKER"), task("appc", "APPC")]},
        });
        let state = protocol::json::from_slice(state.to_string().as_bytes()).expect("a state");
        let found = findings(&state);
        let found: Vec<_> = found.iter().map(|it| (it.id.as_str(), it.effect)).collect();
        assert_eq!(found, [("old", BLOCKS), ("hidden", BLOCKS), ("appc", FAILS)]);
    }
}
