//! Finds the agents and frameworks that would not arrive after the switch.

use std::collections::BTreeSet;

use protocol::v1::AgentInfo;
use protocol::v1::master::response::GetState;

use super::daemons::Daemons;
use super::preflight::{BLOCKS, Finding};
use super::registry::Registry;

/// The frameworks that Mesos authenticates. Mesolith has one flag for both kinds.
#[derive(Clone, Copy)]
pub(super) struct Authentication {
    pub(super) of_drivers: bool,
    pub(super) of_http: bool,
}

/// Lists the agents that Mesos knows and that are not connected. Their state cannot be checked.
pub(super) fn absent_agents(
    state: &GetState,
    registry: Option<&Registry>,
    daemons: &Daemons,
) -> Vec<Finding> {
    let id = |info: &AgentInfo| info.id.clone().unwrap_or_default().value;
    let registered = state.get_agents.iter().flat_map(|it| &it.agents);
    // Mesos does not report whether a deactivated agent is connected.
    let disconnected = registered
        .filter(|it| !it.active && (!it.deactivated() || daemons.is_down(&id(&it.agent_info))))
        .map(|it| (id(&it.agent_info), "is disconnected"));
    let recovered = state.get_agents.iter().flat_map(|it| &it.recovered_agents);
    let recovered = recovered.map(|it| (id(it), "has not registered with the leader"));
    let unreachable = registry.into_iter().flat_map(Registry::unreachable);
    let absent = disconnected.chain(recovered).chain(unreachable.map(|id| (id, "is unreachable")));
    let finding = |(id, cause): (String, &str)| {
        Finding::new(
            "agent",
            &id,
            BLOCKS,
            &format!("it {cause}; start it, or send MARK_AGENT_GONE to Mesos"),
        )
    };
    absent.map(finding).collect()
}

/// Lists the connected frameworks that could not subscribe. `authentication` is set if Mesolith requires it.
pub(super) fn frameworks(
    state: &GetState,
    drivers: &BTreeSet<String>,
    authentication: Option<Authentication>,
) -> Vec<Finding> {
    let connected =
        state.get_frameworks.iter().flat_map(|it| &it.frameworks).filter(|it| it.connected);
    let found = connected.filter_map(|framework| {
        let info = &framework.framework_info;
        let id = &info.id.as_ref()?.value;
        let is_driver = drivers.contains(id);
        let cause = match authentication {
            Some(it) if (is_driver && it.of_drivers) || (!is_driver && it.of_http) => None,
            Some(_) if info.principal.is_none() => Some("it has no principal"),
            Some(_) => Some("Mesos does not authenticate it"),
            None => None,
        };
        let reason = if let Some(cause) = cause {
            format!("{cause}, and Mesolith's --authenticate-frameworks applies to both v0 and HTTP frameworks")
        } else if !is_driver && String::from_utf8_lossy(&protocol::json::to_vec(info)).contains('\u{fffd}') {
            "its FrameworkInfo has text that is not UTF-8, which the HTTP API rejects".to_owned()
        } else {
            return None;
        };
        Some(Finding::new("framework", id, BLOCKS, &reason))
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn state(state: &Value) -> GetState {
        protocol::json::from_slice(state.to_string().as_bytes()).expect("a state")
    }

    fn ids(found: &[Finding]) -> Vec<&str> {
        found.iter().map(|it| it.id.as_str()).collect()
    }

    #[test]
    fn frameworks_that_mesos_does_not_authenticate_block() {
        let framework = |id: &str| {
            let info = json!({"id": {"value": id}, "name": id, "user": "u"});
            json!({"framework_info": info, "active": true, "connected": true, "recovered": false})
        };
        let state =
            state(&json!({"get_frameworks": {"frameworks": [framework("v0"), framework("http")]}}));
        let check = |authentication: Option<(bool, bool)>, expected: &[&str]| {
            let authentication =
                authentication.map(|(of_drivers, of_http)| Authentication { of_drivers, of_http });
            assert_eq!(
                ids(&frameworks(&state, &["v0".to_owned()].into(), authentication)),
                expected
            );
        };
        check(None, &[]);
        check(Some((true, true)), &[]);
        check(Some((true, false)), &["http"]);
        check(Some((false, true)), &["v0"]);
    }

    #[test]
    fn agents_that_are_not_connected_block() {
        let info = |id: &str| json!({"hostname": "h", "id": {"value": id}});
        let agent = |id: &str, active: bool, deactivated: bool| {
            let (info, version) = (info(id), "1.11.0");
            json!({"agent_info": info, "active": active, "deactivated": deactivated, "version": version})
        };
        let agents =
            [agent("up", true, false), agent("down", false, false), agent("drained", false, true)];
        let state = state(
            &json!({"get_agents": {"agents": agents, "recovered_agents": [info("recovered")]}}),
        );
        let registry = json!({"unreachable": {"slaves": [{"id": {"value": "unreachable"}}]}});
        let registry = serde_json::from_value(registry).expect("a registry");
        let found = absent_agents(&state, Some(&registry), &Daemons::default());
        assert_eq!(ids(&found), ["down", "recovered", "unreachable"]);
    }
}
