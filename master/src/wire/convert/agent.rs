//! Converts agent registrations and `AgentInfo`.

use prost::Message;
use protocol::agents::Hello;
use protocol::resource::ResourceError;
use protocol::rpc::VERSION;
use protocol::v1::{self, AgentInfo, agent_info};
use statemachine::adoption::AdmitAgent;
use statemachine::agent::{
    Agent, Attribute, Description, Domain, Drain, DrainState, ExecutorReport, Register, TaskReport,
};
use statemachine::agent_capability::RELOCATES;
use statemachine::{Capabilities, Command, EventNumber, Session, State, TaskState};
use task_preparation::{BESIDE_MASTER, Policy};

use super::{decode_own, inventory, resources};
use crate::config::Flags;
use crate::wire::validate::size;

/// The default port of an agent's HTTP API.
const AGENT_PORT: i32 = 5051;

/// Ends the version of an Apache Mesos agent. It is build metadata, which version comparisons ignore.
pub(crate) const MESOS_VERSION_SUFFIX: &str = "+mesos";

/// An invalid registration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HelloError {
    /// The agent uses another protocol version.
    #[error("agent protocol version {0} is not supported; this master uses version {VERSION}")]
    Version(u32),
    #[error("the registration has no AgentInfo")]
    NoInfo,
    /// The agent belongs to another cluster.
    #[error("the agent belongs to cluster {theirs}, this is cluster {ours}")]
    OtherCluster {
        /// The agent's cluster id.
        theirs: String,
        /// The master's cluster id.
        ours: String,
    },
    /// The agent id was not issued by this cluster.
    #[error("'{0}' is not an agent id of this cluster")]
    Id(String),
    /// The agent has a fault domain, and the masters have none to compare it with.
    #[error("the agent has a domain and this master has none")]
    Domain,
    /// The agent lacks a required fault domain.
    #[error("the agent has no domain, which --require-agent-domain requires")]
    NoDomain,
    /// The inventory is invalid.
    #[error("invalid inventory: {0}")]
    Inventory(String),
    /// A field exceeds its size limit.
    #[error("{0}")]
    TooLarge(String),
    /// The agent's resources are invalid.
    #[error(transparent)]
    Resources(#[from] ResourceError),
}

/// Validates and converts the Hello of `session`.
pub(crate) fn read(
    state: &State,
    config: &Flags,
    hello: &Hello,
    session: Session,
) -> Result<Register, HelloError> {
    if hello.version != VERSION {
        return Err(HelloError::Version(hello.version));
    }
    if !hello.cluster_id.is_empty() && hello.cluster_id != *state.cluster.id {
        let (theirs, ours) = (hello.cluster_id.clone(), state.cluster.id.to_string());
        return Err(HelloError::OtherCluster { theirs, ours });
    }
    let agent = state.parse_agent(&hello.agent_id);
    let may_adopt = (!hello.cluster_id.is_empty() || hello.inventory.is_some())
        && protocol::id::validate(&hello.agent_id).is_ok();
    if agent.is_none() && !hello.agent_id.is_empty() && !may_adopt {
        return Err(HelloError::Id(hello.agent_id.clone()));
    }
    size::hello(hello).map_err(HelloError::TooLarge)?;
    let description = describe(hello)?;
    match (&description.domain, &config.allocation.domain) {
        (Some(_), None) => return Err(HelloError::Domain),
        (None, _) if config.require_agent_domain => return Err(HelloError::NoDomain),
        _ => {}
    }
    Ok(Register {
        agent,
        process: (!hello.session_id.is_empty()).then(|| hello.session_id.as_str().into()),
        description,
        session,
        tasks: hello
            .tasks
            .iter()
            .filter_map(|task| {
                Some(TaskReport {
                    framework: task.framework_id.as_str().into(),
                    task: task.task_id.as_str().into(),
                    state: TaskState::from_number(task.state)?,
                })
            })
            .collect(),
        executors: hello
            .executors
            .iter()
            .map(|executor| ExecutorReport {
                framework: executor.framework_id.as_str().into(),
                executor: executor.executor_id.as_str().into(),
            })
            .collect(),
        running: hello.running_frameworks.iter().map(|it| it.as_str().into()).collect(),
        last_launch: EventNumber(hello.last_launch_index),
        estimate: resources::read(&hello.oversubscribed)?,
        checkpointed: resources::read(&hello.checkpointed_resources)?,
    })
}

/// Marks the registration of a node, whose address the state of the nodes decides.
pub(crate) fn allow_relocation(register: &mut Register) {
    register.description.capabilities = register.description.capabilities.with(RELOCATES);
}

/// Records whether the agent runs on the host of a master, whatever it has claimed.
pub(crate) fn set_role(register: &mut Register, is_beside_master: bool) {
    let others = Capabilities(register.description.capabilities.0 & !(1 << BESIDE_MASTER));
    register.description.capabilities =
        if is_beside_master { others.with(BESIDE_MASTER) } else { others };
}

/// Builds the command for a validated Hello. An agent that already has an id may need to be adopted.
pub(crate) fn command(
    state: &State,
    hello: &Hello,
    register: Register,
) -> Result<Command, HelloError> {
    if hello.agent_id.is_empty() || journal::runtime::planted("VolumeLostAfterRestore") {
        return Ok(register.into());
    }
    let inventory = hello.inventory.as_ref().map(|it| inventory::read(state, it)).transpose();
    let admit = AdmitAgent {
        register: Box::new(register),
        wire_id: hello.agent_id.as_str().into(),
        position: EventNumber(hello.last_launch_index.max(hello.last_directive_index)),
        fencing_token: hello.term,
        inventory: inventory.map_err(|error| HelloError::Inventory(error.to_string()))?,
        // Set by the leader.
        term_start: EventNumber::default(),
    };
    Ok(admit.into())
}

fn describe(hello: &Hello) -> Result<Description, HelloError> {
    let info = hello.info.as_ref().ok_or(HelloError::NoInfo)?;
    let bits = hello.capabilities.iter().map(|it| Policy::bit_of(it.r#type.unwrap_or(0)));
    let capabilities =
        bits.filter(|it| *it != RELOCATES).fold(Capabilities::default(), Capabilities::with);
    let host = if hello.ip.is_empty() { &info.hostname } else { &hello.ip };
    let payload = AgentInfo { id: None, resources: Vec::new(), ..info.clone() };
    Ok(Description {
        hostname: info.hostname.as_str().into(),
        address: format!("{host}:{}", info.port.unwrap_or(AGENT_PORT)).into(),
        speaks_tls: hello.speaks_tls,
        version: hello.agent_version.as_str().into(),
        capabilities,
        resources: resources::read(&info.resources)?,
        attributes: info.attributes.iter().map(attribute).collect(),
        domain: info.domain.as_ref().and_then(domain),
        tells_stops: hello.tells_stops,
        payload: payload.encode_to_vec().into(),
    })
}

fn attribute(given: &v1::Attribute) -> Attribute {
    let text = given.text.as_ref().map(|text| text.value.as_str().into());
    Attribute { name: given.name.as_str().into(), text }
}

fn domain(given: &v1::DomainInfo) -> Option<Domain> {
    let domain = given.fault_domain.as_ref()?;
    let (region, zone) = (domain.region.name.as_str(), domain.zone.name.as_str());
    Some(Domain { region: region.into(), zone: zone.into() })
}

/// Returns the `AgentInfo` without its id and resources.
pub(crate) fn info(agent: &Agent) -> AgentInfo {
    decode_own(&agent.description.payload)
}

/// Returns the complete `AgentInfo`.
pub(crate) fn write(state: &State, agent: &Agent) -> AgentInfo {
    AgentInfo {
        id: Some(state.agent_text(agent.id).into()),
        resources: resources::write(&agent.firm(), None),
        ..info(agent)
    }
}

/// Returns the Mesos version that views show: an Apache Mesos agent's own, or that of the API.
pub(crate) fn version(agent: &Agent) -> &str {
    let description = &agent.description;
    if description.is_apache_mesos() { &description.version } else { protocol::API_VERSION }
}

/// Returns the drain state of an agent, if it is draining or drained.
pub(crate) fn drain_info(agent: &Agent) -> Option<v1::DrainInfo> {
    let drain = agent.drain.as_ref()?;
    let state = match drain.state {
        DrainState::Draining => v1::DrainState::Draining,
        DrainState::Drained => v1::DrainState::Drained,
    };
    Some(v1::DrainInfo { state: state as i32, config: drain_config(drain) })
}

/// Returns the parameters of a drain.
pub(crate) fn drain_config(drain: &Drain) -> v1::DrainConfig {
    let period = |ns: u64| v1::DurationInfo { nanoseconds: i64::try_from(ns).unwrap_or(i64::MAX) };
    v1::DrainConfig {
        max_grace_period: drain.max_grace_ns.map(period),
        mark_gone: Some(drain.mark_gone),
    }
}

/// Returns the host and port of the agent's HTTP API.
pub(crate) fn host_port(agent: &Agent) -> (&str, i32) {
    let address = &agent.description.address;
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host, port.parse().unwrap_or(AGENT_PORT))
}

/// Returns the agent's libprocess pid, which clients parse to find it.
pub(crate) fn pid(agent: &Agent) -> String {
    let (host, port) = host_port(agent);
    format!("slave(1)@{}", protocol::address::join(host, port as u16))
}

/// Returns the agent's Mesos capabilities in numeric order.
pub(crate) fn capabilities(agent: &Agent) -> Vec<agent_info::Capability> {
    (0..64)
        .filter(|number| agent.description.capabilities.has(*number))
        .filter(|number| agent_info::capability::Type::try_from(*number).is_ok())
        .map(|number| agent_info::Capability { r#type: Some(number) })
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    const DOMAIN: &str = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"z"}}}"#;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        config: Flags,
    }

    fn hello(domain: Option<&str>) -> Hello {
        let domain = domain.map(|text| protocol::domain::parse(text).expect("a domain"));
        let info = AgentInfo { hostname: "h".to_owned(), domain, ..AgentInfo::default() };
        Hello { version: VERSION, info: Some(info), ..Hello::default() }
    }

    /// Checks the validation result of a Hello under these flags.
    fn check(flags: &[&str], hello: &Hello, expected: &Result<(), HelloError>) {
        let own = ["master", "--work-dir", "d"];
        let config = Cli::try_parse_from(own.iter().chain(flags)).expect("flags").config;
        let mut state = State::default();
        state.cluster.id = "c".into();
        let found = read(&state, &config, hello, Session(1)).map(|_| ());
        assert_eq!(found, *expected, "{flags:?} {hello:?}");
    }

    /// Unlike Mesos, the master checks the protocol version and not the agent's release.
    #[test]
    fn invalid_registrations_are_rejected() {
        let (with_domain, without_domain) = (hello(Some(DOMAIN)), hello(None));
        check(&[], &without_domain, &Ok(()));
        check(&[], &with_domain, &Err(HelloError::Domain));
        check(&["--domain", DOMAIN], &with_domain, &Ok(()));
        check(&["--domain", DOMAIN], &without_domain, &Ok(()));
        let strict = ["--domain", DOMAIN, "--require_agent_domain=true"];
        check(&strict, &with_domain, &Ok(()));
        check(&strict, &without_domain, &Err(HelloError::NoDomain));
        let newer = Hello { version: VERSION + 1, ..without_domain.clone() };
        check(&[], &newer, &Err(HelloError::Version(VERSION + 1)));
        check(&[], &Hello { info: None, ..without_domain.clone() }, &Err(HelloError::NoInfo));
        let foreign = Hello { agent_id: "x-S1".to_owned(), ..without_domain.clone() };
        check(&[], &foreign, &Err(HelloError::Id("x-S1".to_owned())));
        let (theirs, ours) = ("d".to_owned(), "c".to_owned());
        let other = Hello { cluster_id: theirs.clone(), ..without_domain };
        check(&[], &other, &Err(HelloError::OtherCluster { theirs, ours }));
    }
}
