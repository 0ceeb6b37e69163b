//! The environment variables that the scheduler sets.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use scheduler_core::jobs::peer_name;
use scheduler_core::model::JobTask;
use scheduler_core::template::{Amount, Container, Network, Resources};
use scheduler_core::{JobLaunch, Launch};
use statemachine::{AgentId, Time};

use crate::container::Shared;

/// Longer labels are not copied to the environment, as in Marathon.
const LABEL_BYTES_MAX: usize = 512;
const LABEL_PREFIX: &str = "MARATHON_APP_LABEL_";
/// The last millisecond of the year 9999, the limit of RFC 3339.
const LAST_MS: u64 = 253_402_300_799_999;

pub(crate) type Variables = BTreeMap<String, String>;

/// Formats a time as Marathon does: `2020-01-02T03:04:05.678Z`.
pub fn timestamp(time: Time) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the variables of every task.
pub(crate) fn common(host: &str, task: &str) -> Variables {
    [("HOST".into(), host.into()), ("MESOS_TASK_ID".into(), task.into())].into()
}

/// Adds the variables that Marathon sets.
pub(crate) fn add_service(
    variables: &mut Variables,
    launch: &Launch<'_>,
    shared: &Shared<'_>,
    container: &Container,
) {
    let mut set = |name: &str, value: String| drop(variables.insert(name.to_owned(), value));
    set("MARATHON_APP_ID", launch.service.to_string());
    set("MARATHON_APP_VERSION", timestamp(launch.version.at));
    if let Some(index) = launch.instance.index {
        set("MESOLITH_INSTANCE_INDEX", index.to_string());
    }
    set("MARATHON_APP_ENFORCE_GROUP_ROLE", "FALSE".into());
    if let Some(image) = &container.image {
        set("MARATHON_APP_DOCKER_IMAGE", image.name.clone());
    }
    let prefix = if shared.is_pod() { "MARATHON_CONTAINER" } else { "MARATHON_APP" };
    let Resources { cpus, mem, disk, gpus, bandwidth: _ } = container.resources;
    for (name, amount) in [("CPUS", cpus), ("MEM", mem), ("DISK", disk)] {
        set(&format!("{prefix}_RESOURCE_{name}"), decimal(amount));
    }
    set(&format!("{prefix}_RESOURCE_GPUS"), gpus.to_string());
    let labels = container.labels.iter();
    let labels = labels.filter(|(key, it)| {
        LABEL_PREFIX.len() + key.len() < LABEL_BYTES_MAX && it.len() < LABEL_BYTES_MAX
    });
    let labels: Vec<_> = labels.map(|(key, value)| (variable_name(key), value)).collect();
    let names: Vec<&str> = labels.iter().map(|(key, _)| key.as_str()).collect();
    set("MARATHON_APP_LABELS", names.join(" "));
    for (key, value) in labels {
        set(&format!("{LABEL_PREFIX}{key}"), value.clone());
    }
    if let Some(name) = &container.name {
        set("MARATHON_CONTAINER_ID", name.clone());
    }
    if shared.is_pod() { add_endpoints(variables, shared) } else { add_ports(variables, shared) }
}

fn add_endpoints(variables: &mut Variables, shared: &Shared<'_>) {
    for port in &shared.ports {
        let Some(name) = port.declared.name.as_deref().map(variable_name) else { continue };
        let numbers = [
            ("ENDPOINT", Some(port.container)),
            ("EP_CONTAINER", Some(port.container)),
            ("EP_HOST", port.host),
        ];
        for (prefix, number) in numbers {
            variables.extend(number.map(|it| (format!("{prefix}_{name}"), it.to_string())));
        }
    }
}

fn add_ports(variables: &mut Variables, shared: &Shared<'_>) {
    for (index, port) in shared.ports.iter().enumerate() {
        let (declared, number) = (port.declared, port.outer().to_string());
        // Marathon keeps a hyphen in the name, which a shell cannot read.
        let names =
            declared.name.iter().flat_map(|it| [it.to_ascii_uppercase(), variable_name(it)]);
        let is_mapped = shared.template.network != Network::Host;
        let requested = is_mapped.then_some(port.container);
        let service = declared.service.filter(|_| declared.container.is_none());
        for suffix in names.chain(service.into_iter().chain(requested).map(|it| it.to_string())) {
            variables.insert(format!("PORT_{suffix}"), number.clone());
        }
        variables.insert(format!("PORT{index}"), number);
    }
    // A container port counts only if it was chosen, and after all host ports.
    let chosen = shared.ports.iter().filter(|it| it.host.or(it.declared.container).is_none());
    let assigned =
        shared.ports.iter().filter_map(|it| it.host).chain(chosen.map(|it| it.container));
    let assigned: Vec<String> = assigned.map(|it| it.to_string()).collect();
    variables.extend(assigned.first().map(|it| ("PORT".into(), it.clone())));
    if !shared.ports.is_empty() {
        variables.insert("PORTS".into(), assigned.join(","));
    }
}

/// Adds the variables that Chronos sets, and those of the run.
pub(crate) fn add_job(variables: &mut Variables, launch: &JobLaunch<'_>, container: &Container) {
    let (JobLaunch { run, attempt, .. }, resources) = (launch, container.resources);
    // Scripts split this one at its colons.
    let chronos_id = JobTask::parse(&attempt.task).map(JobTask::chronos_id);
    let all = [
        ("mesos_task_id", chronos_id.as_ref().unwrap_or(&attempt.task).to_string()),
        ("CHRONOS_JOB_NAME", launch.job.name.to_string()),
        // The template of a job with an owner replaces this.
        ("CHRONOS_JOB_OWNER", String::new()),
        ("CHRONOS_JOB_RUN_TIME", run.due.0.to_string()),
        ("CHRONOS_JOB_RUN_ATTEMPT", attempt.number.to_string()),
        ("CHRONOS_RESOURCE_CPU", decimal(resources.cpus)),
        ("CHRONOS_RESOURCE_MEM", decimal(resources.mem)),
        ("CHRONOS_RESOURCE_DISK", decimal(resources.disk)),
        ("MESOLITH_JOB_RUN", run.number.to_string()),
        ("MESOLITH_JOB_INDEX", attempt.index.to_string()),
        ("MESOLITH_JOB_COUNT", run.count.to_string()),
    ];
    variables.extend(all.map(|(name, value)| (name.to_owned(), value)));
    let Some(round) = run.round() else { return };
    variables.insert("MESOLITH_ROUND".into(), round.label());
    variables.insert("MESOLITH_ROUND_TIME".into(), round.due.0.to_string());
    // The prefix keeps a parent from setting a variable such as `PATH` for its children.
    let parameters = round.parameters.iter();
    variables
        .extend(parameters.map(|(name, it)| (format!("MESOLITH_PARAM_{name}"), it.to_string())));
}

/// The port of a gang without a host port. It is the default of `torchrun`.
const GANG_PORT: u16 = 29_500;

/// Adds the addresses of a gang's tasks, by rank.
pub(crate) fn add_peers(
    variables: &mut Variables,
    cluster: &statemachine::State,
    launch: &JobLaunch<'_>,
) {
    let address = |(agent, rank): (&AgentId, u32)| {
        if launch.spec().task.template.network.cluster().is_some() {
            return peer_name(launch.run.number, rank);
        }
        let address = cluster.agents.get(agent).map(|it| &*it.description.address);
        address.and_then(protocol::address::split).map_or_default(|(host, _)| host.to_owned())
    };
    let peers: Vec<String> = launch.peers.iter().zip(0..).map(address).collect();
    if let Some(first) = peers.first() {
        variables.insert("MESOLITH_GANG_LEADER".into(), first.clone());
        variables
            .insert("MESOLITH_GANG_PORT".into(), launch.gang_port.unwrap_or(GANG_PORT).to_string());
        variables.insert("MESOLITH_GANG_PEERS".into(), peers.join(","));
    }
}

/// Formats an amount with at least one decimal place, as the JVM does.
fn decimal(amount: Amount) -> String {
    format!("{:?}", f64::from(amount))
}

/// Converts to uppercase, and replaces each run of other characters with one underscore.
fn variable_name(text: &str) -> String {
    let is_kept = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    let mut characters: Vec<Option<char>> =
        text.chars().map(|it| Some(it).filter(is_kept)).collect();
    characters.dedup_by(|first, second| first.is_none() && second.is_none());
    characters.into_iter().map(|it| it.unwrap_or('_').to_ascii_uppercase()).collect()
}
