//! The `/state` response.

use std::collections::BTreeMap;

use protocol::build_info;
use protocol::v1::{DomainInfo, MasterInfo};
use serde::Serialize;
use statemachine::State;

use super::agents::{self, AgentIdentity};
use super::{frameworks, list};
use crate::views::cache::Renderer;
use crate::views::document::Document;
use crate::views::{recovered_agents, registered_agents};
use crate::wire::convert::seconds;

/// The fields that describe the responding master.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) version: &'static str,
    pub(crate) started: f64,
    pub(crate) id: String,
    pub(crate) pid: String,
    pub(crate) hostname: String,
    pub(crate) leader: Option<MasterInfo>,
    pub(crate) cluster: Option<String>,
    pub(crate) domain: Option<DomainInfo>,
    pub(crate) flags: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct StateFields<'a> {
    version: &'a str,
    git_sha: &'a str,
    git_branch: &'a str,
    git_tag: &'a str,
    build_date: &'a str,
    build_time: f64,
    build_user: &'a str,
    start_time: f64,
    elected_time: f64,
    id: &'a str,
    pid: &'a str,
    hostname: &'a str,
    capabilities: [&'a str; 3],
    activated_slaves: f64,
    deactivated_slaves: f64,
    unreachable_slaves: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<&'a DomainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_info: Option<LeaderInfo<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    log_dir: &'a str,
    external_log_file: &'a str,
    flags: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
struct LeaderInfo<'a> {
    id: &'a str,
    pid: &'a str,
    port: u32,
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<&'a DomainInfo>,
}

impl<'a> LeaderInfo<'a> {
    fn of(leader: &'a MasterInfo) -> Self {
        Self {
            id: &leader.id,
            pid: leader.pid(),
            port: leader.port,
            hostname: leader.hostname(),
            domain: leader.domain.as_ref(),
        }
    }
}

/// Renders `/state`. Passes its first part to `send_opening` before it renders the lists.
pub(crate) fn state(
    state: &State,
    renderer: &Renderer<'_>,
    host: &Host,
    send_opening: &dyn Fn(Document),
) -> Document {
    let agents = || registered_agents(state);
    let recovered = recovered_agents(state).map(|it| AgentIdentity::of(state, it));
    let unreachable = state.agents.values().filter(|it| it.unreachable_since.is_some()).count();
    let flag = |name: &str| host.flags.get(name).map_or("", String::as_str);
    let fields = StateFields {
        version: host.version,
        git_sha: build_info::git_sha(),
        git_branch: "",
        git_tag: "",
        build_date: &build_info::build_date(),
        build_time: f64::from(build_info::build_time()),
        build_user: build_info::BUILD_USER,
        start_time: host.started,
        elected_time: seconds(state.cluster.elected_at),
        id: &host.id,
        pid: &host.pid,
        hostname: &host.hostname,
        capabilities: ["AGENT_UPDATE", "AGENT_DRAINING", "QUOTA_V2"],
        activated_slaves: agents().filter(|it| it.is_active()).count() as f64,
        deactivated_slaves: agents().filter(|it| !it.is_active()).count() as f64,
        unreachable_slaves: unreachable as f64,
        domain: host.domain.as_ref(),
        leader: host.leader.as_ref().map(MasterInfo::pid),
        leader_info: host.leader.as_ref().map(LeaderInfo::of),
        cluster: host.cluster.as_deref(),
        log_dir: flag("log_dir"),
        external_log_file: flag("external_log_file"),
        flags: &host.flags,
    };
    let mut object = Document::json(&fields);
    send_opening(object.opening());
    let object = object
        .with("slaves", agents::all(state, renderer))
        .with("recovered_slaves", Document::json(&list(recovered)));
    frameworks::add_to(object, state, renderer, None)
        .with("orphan_tasks", Document::array([]))
        .with("unregistered_frameworks", Document::array([]))
}
