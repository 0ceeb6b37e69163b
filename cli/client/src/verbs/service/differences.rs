//! What behaves differently from Marathon, for `service import` and `service adopt`.

use serde_json::Value;

use crate::verbs::definitions::{Difference, describe, items, text};

const SERVICES: &[Difference] = &[
    Difference {
        applies: |_| true,
        text: "a change of only the backoff, dependencies, killSelection, or the upgrade or \
               unreachable strategy restarts no instance",
    },
    Difference {
        applies: |it| it["role"].is_null(),
        text: "without a role, the master's --services-role replaces Marathon's --mesos_role",
    },
    Difference {
        applies: |it| ports(it).next().is_some(),
        text: "an instance is withdrawn from discovery 5 seconds before it is killed; see \
               mesolith.withdrawalSeconds",
    },
    Difference {
        applies: is_checked,
        text: "a task is listed as TASK_STARTING until it is healthy and ready",
    },
    Difference {
        applies: has_marathon_check,
        text: "the task's agent runs HTTP, HTTPS, TCP and readiness checks, so they do not test \
               the network between the scheduler and the task",
    },
    Difference {
        applies: |it| {
            constraints(it).any(|(_, operator)| operator.eq_ignore_ascii_case("GROUP_BY"))
        },
        text: "GROUP_BY n spreads over all values, where Marathon uses only n of them",
    },
    Difference {
        applies: |it| {
            let has = |name: &str| constraints(it).any(|(field, _)| field == name);
            has("@zone") && !has("@region")
        },
        text: "a constraint on @zone does not admit agents in remote regions; add one on @region",
    },
    Difference {
        applies: |it| {
            let containers = items(&it["containers"]);
            !containers.is_empty()
                && it["legacySharedCgroups"] != true
                && containers.iter().all(|it| it["resourceLimits"].is_null())
        },
        text: "the containers of a pod share one memory and CPU limit unless one has resourceLimits",
    },
    Difference {
        applies: |it| mode(it) == "container/bridge" && it["container"]["type"] != "DOCKER",
        text: "the bridge is the agent's network named bridge, not Marathon's --mesos_bridge_name",
    },
    Difference {
        applies: |it| mode(it) == "container" && ports(it).any(|it| !it["hostPort"].is_null()),
        text: "on a container network, discovery publishes the container port, not the host port",
    },
    Difference {
        applies: |it| keys(&it["secrets"]).next().is_some(),
        text: "the agent's secret resolver, not a plugin of Marathon, must provide the secrets",
    },
    Difference {
        applies: |it| it["labels"]["MARATHON_SINGLE_INSTANCE_APP"] == "true",
        text: "MARATHON_SINGLE_INSTANCE_APP does not prevent scaling up",
    },
    Difference {
        applies: |it| {
            let mut of_ports = ports(it).flat_map(|it| keys(&it["labels"]));
            keys(&it["labels"]).any(|it| it.starts_with("DCOS_"))
                || of_ports.any(|it| it.starts_with("VIP_"))
        },
        text: "the labels DCOS_* and VIP_* have no effect: there is no Admin Router or virtual IP",
    },
];

const GROUPS: &[Difference] = &[Difference {
    applies: |it| it["enforceRole"] == true,
    text: "enforceRole is dropped, so a new service must name its role; restrict roles with ACLs",
}];

const ADOPTED: &[Difference] = &[Difference {
    applies: has_marathon_check,
    text: "the checks that Marathon ran itself resume only when an instance is replaced; test them \
           with `mesolith service restart`",
}];

/// The settings in `/v2/info` that Mesolith lacks, and what happens instead.
const SETTINGS: [(&str, &str); 3] = [
    ("env_vars_prefix", "HOST and the port variables have no prefix"),
    ("default_network_name", "a new definition must name its container network"),
    ("mesos_user", "until an adoption, a service without a user runs as the master's default user"),
];

/// Describes the differences of imported services and groups, and of the Marathon with this `/v2/info`.
pub(super) fn of_import(services: &[Value], groups: &[Value], info: &Value) -> Vec<String> {
    let setting = |(name, instead): &(&str, &str)| {
        let value = info["marathon_config"][name].as_str().filter(|it| !it.is_empty())?;
        Some(format!("differs: {instead} (Marathon has --{name} {value})"))
    };
    let mut lines = describe(SERVICES, services, "id");
    lines.extend(describe(GROUPS, groups, "id"));
    lines.extend(SETTINGS.iter().filter_map(setting));
    lines
}

/// Describes the differences of adopted services.
pub(super) fn of_adoption(services: &[Value]) -> Vec<String> {
    [describe(SERVICES, services, "id"), describe(ADOPTED, services, "id")].concat()
}

fn keys(map: &Value) -> impl Iterator<Item = &String> {
    map.as_object().into_iter().flat_map(serde_json::Map::keys)
}

fn mode(service: &Value) -> &str {
    match text(&service["container"]["docker"]["network"]) {
        "BRIDGE" => "container/bridge",
        "USER" => "container",
        _ => text(&service["networks"][0]["mode"]),
    }
}

fn ports(service: &Value) -> impl Iterator<Item = &Value> {
    let container = &service["container"];
    let of_app = [
        &service["portDefinitions"],
        &container["portMappings"],
        &container["docker"]["portMappings"],
    ];
    let of_pod = items(&service["containers"]).iter().map(|it| &it["endpoints"]);
    of_app.into_iter().chain(of_pod).flat_map(items)
}

/// Iterates over the field and operator of each constraint.
fn constraints(service: &Value) -> impl Iterator<Item = (&str, &str)> {
    let of_app = items(&service["constraints"]).iter().map(|it| (text(&it[0]), text(&it[1])));
    let of_pod = items(&service["scheduling"]["placement"]["constraints"]).iter();
    of_app.chain(of_pod.map(|it| (text(&it["fieldName"]), text(&it["operator"]))))
}

fn is_checked(service: &Value) -> bool {
    !items(&service["healthChecks"]).is_empty()
        || !items(&service["readinessChecks"]).is_empty()
        || items(&service["containers"]).iter().any(|it| !it["healthCheck"].is_null())
}

fn has_marathon_check(service: &Value) -> bool {
    let is_own = |it: &Value| matches!(text(&it["protocol"]), "" | "HTTP" | "HTTPS" | "TCP");
    !items(&service["readinessChecks"]).is_empty()
        || items(&service["healthChecks"]).iter().any(is_own)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_difference_names_the_services_that_have_it() {
        let services = [
            json!({"id": "/plain", "role": "*"}),
            json!({"id": "/web", "role": "*", "healthChecks": [{"protocol": "TCP"}],
                   "constraints": [["rack", "GROUP_BY", "2"]]}),
            json!({"id": "/pod", "role": "*", "containers": [{"name": "a"}],
                   "scheduling": {"placement": {"constraints": [{"fieldName": "rack", "operator": "GROUP_BY"}]}}}),
        ];
        let groups = [json!({"id": "/dev", "enforceRole": true}), json!({"id": "/"})];
        let info = json!({"marathon_config": {"env_vars_prefix": "M_", "mesos_user": null}});
        let subjects = |lines: Vec<String>| -> Vec<String> {
            lines.iter().filter_map(|it| Some(it.rsplit_once(" (")?.1.replace(')', ""))).collect()
        };
        let common = ["all 3", "/web", "/web", "/web, /pod", "/pod"];
        let own = ["/dev", "Marathon has --env_vars_prefix M_"];
        assert_eq!(subjects(of_import(&services, &groups, &info)), [&common[..], &own].concat());
        assert_eq!(subjects(of_adoption(&services)), [&common[..], &["/web"]].concat());
    }
}
