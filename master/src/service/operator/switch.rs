//! The switch from Apache Mesos and back, and the check of Mesos's clients against this master's configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::access::Action;
use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::call::Subscribe;
use scheduler_core::Switch;
use scheduler_core::model::{Feature, ImportedAgents, Mark};
use serde::{Deserialize, Serialize};
use statemachine::{Session, State};

use super::{Change, OperatorError};
use crate::auth::Realm;
use crate::service::master::Master;
use crate::service::scheduler::subscribe::read_subscribe;
use crate::service::takeover;

/// The limit on the encoded import, which must fit into one journal entry.
const IMPORT_BYTES_MAX: usize = 12 << 20;
/// An upper bound on what is stored for an agent besides its id.
const ENTRY_BYTES: usize = 56;
const NO_FLAG: &str = "the masters accept no Mesos agents; start them with --await-switch";

/// The marks in the registry of Mesos, and the flags of its agents, by agent id.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Import {
    gone: Vec<String>,
    deactivated: Vec<String>,
    drained: BTreeMap<String, Drain>,
    flags: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Drain {
    max_grace_ns: Option<u64>,
    mark_gone: bool,
}

/// The clients that would connect after a switch.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Clients {
    /// Each is a `FrameworkInfo`.
    frameworks: Vec<serde_json::Value>,
    agents: Vec<Agent>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Agent {
    id: String,
    has_domain: bool,
    /// Unset if the agent's flags are unknown.
    has_credential: Option<bool>,
}

/// A reason why the switch would fail.
#[derive(Debug, Serialize)]
pub(crate) struct Obstacle {
    /// `master`, `agent` or `framework`.
    kind: &'static str,
    id: String,
    reason: String,
}

/// Records the switch from Mesos. A repetition changes nothing.
pub(crate) async fn take_over(
    master: &Master,
    change: &Change,
    import: Import,
) -> Result<(), OperatorError> {
    change.check(Action::ChangeQuorum, None)?;
    let marks_gone = !import.gone.is_empty() || import.drained.values().any(|it| it.mark_gone);
    let actions = [
        (marks_gone, Action::MarkAgentsGone),
        (!import.deactivated.is_empty(), Action::DeactivateAgents),
        (!import.drained.is_empty(), Action::DrainAgents),
    ];
    actions.into_iter().filter(|it| it.0).try_for_each(|it| change.check(it.1, None))?;
    let agents = import.read().map_err(OperatorError::Invalid)?;
    record(master, change, Switch::TakeOver(agents)).await
}

/// Records the switch back to Mesos.
pub(crate) async fn hand_back(master: &Master, change: &Change) -> Result<(), OperatorError> {
    change.check(Action::ChangeQuorum, None)?;
    record(master, change, Switch::HandBack).await
}

async fn record(master: &Master, change: &Change, switch: Switch) -> Result<(), OperatorError> {
    if !master.config.migration.accepts_mesos_agents() {
        return Err(OperatorError::Invalid(NO_FLAG.to_owned()));
    }
    // A repetition commits nothing, so a deposed leader could otherwise confirm it from stale state.
    let deposed = |_| OperatorError::Unavailable("No leader elected".to_owned());
    master.journal.read_barrier().await.map_err(deposed)?;
    let decided =
        master.inbox.transact(change.term, 0, change.caller.clone(), move |it| it.switch(switch));
    decided.await.map_err(|_| OperatorError::LeadershipLost)
}

impl Import {
    /// Validates the ids. Of an agent's marks, the strongest applies.
    fn read(self) -> Result<ImportedAgents, String> {
        let (mut agents, mut bytes) = (ImportedAgents::default(), 0);
        let mut key = |id: String| {
            protocol::id::validate(&id).map_err(|error| format!("invalid agent id: {error}"))?;
            bytes += id.len() + ENTRY_BYTES;
            if bytes > IMPORT_BYTES_MAX {
                return Err(format!("the import exceeds {IMPORT_BYTES_MAX} bytes"));
            }
            Ok(Arc::<str>::from(id))
        };
        let drained = self.drained.into_iter().map(|(id, Drain { max_grace_ns, mark_gone })| {
            (id, Mark::Drained { max_grace_ns, mark_gone })
        });
        let deactivated = self.deactivated.into_iter().map(|id| (id, Mark::Deactivated));
        let gone = self.gone.into_iter().map(|id| (id, Mark::Gone));
        for (id, mark) in deactivated.chain(drained).chain(gone) {
            agents.marks.insert(key(id)?, mark);
        }
        for (id, flags) in self.flags {
            let missing = Feature::missing(&flags);
            if !missing.is_empty() {
                agents.missing.insert(key(id)?, missing);
            }
        }
        Ok(agents)
    }
}

/// Lists what would make the switch fail, or lock a client out. Changes nothing.
pub(crate) fn check(
    master: &Master,
    change: &Change,
    clients: Clients,
) -> Result<Vec<Obstacle>, OperatorError> {
    change.check(Action::ChangeQuorum, None)?;
    let (state, mut found) = (master.committed.state(), Vec::new());
    let mut add = |kind, id: &str, checked: Result<(), String>| {
        found.extend(checked.err().map(|reason| Obstacle { kind, id: id.to_owned(), reason }));
    };
    add("master", &master.config.public_address(), check_master(master));
    for agent in &clients.agents {
        add("agent", &agent.id, check_agent(master, agent).map_err(str::to_owned));
    }
    for info in clients.frameworks {
        let info: FrameworkInfo = protocol::json::from_slice(info.to_string().as_bytes())
            .map_err(|error| OperatorError::Invalid(format!("invalid FrameworkInfo: {error}")))?;
        let id = info.id.clone().unwrap_or_default().value;
        add("framework", &id, check_framework(master, &state, info));
    }
    Ok(found)
}

fn check_master(master: &Master) -> Result<(), String> {
    let status = takeover::status(master);
    let reason = match status.zookeeper {
        _ if status.state == "none" => NO_FLAG,
        "unavailable" => "the leader cannot use ZooKeeper; see its log",
        zookeeper if zookeeper != "none" && status.other_masters.is_empty() => {
            "no Mesos master is published at the path of --zk"
        }
        _ => return Ok(()),
    };
    Err(reason.to_owned())
}

fn check_agent(master: &Master, agent: &Agent) -> Result<(), &'static str> {
    if agent.has_credential == Some(false) && master.access.requires(Realm::Agents) {
        Err("it has no --credential, and the masters have --authenticate-agents")
    } else if agent.has_domain && master.config.allocation.domain.is_none() {
        Err("it has a domain, and the masters have no --domain")
    } else if !agent.has_domain && master.config.require_agent_domain {
        Err("it has no domain, and the masters have --require-agent-domain")
    } else {
        Ok(())
    }
}

/// Decides the framework's subscription on a copy of the state.
fn check_framework(master: &Master, state: &State, info: FrameworkInfo) -> Result<(), String> {
    let subscribe = Subscribe { framework_info: info, ..Subscribe::default() };
    let command = read_subscribe(&subscribe, Session(0))?;
    let principal = command.description.principal.clone();
    let authenticates = master.access.requires(Realm::Scheduler);
    if let Some(principal) = principal.as_deref()
        && authenticates
        && master.config.access.credentials.is_some()
        && master.access.credentials().secret(principal).is_none()
    {
        return Err(format!("its principal '{principal}' is not in the masters' --credentials"));
    }
    master.access.permissions(principal.as_ref()).check_roles(command.description.roles.iter())?;
    let (settings, principal) =
        (std::sync::Arc::new(master.config.settings()), principal.filter(|_| authenticates));
    let decided = settings.decide(&mut state.clone(), master.now(), 0, principal, &command.into());
    decided
        .map(drop)
        .map_err(|rejection| format!("its subscription would be rejected: {rejection}"))
}
