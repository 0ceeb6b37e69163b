//! The environment variables that the scheduler sets.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use scheduler_core::template::{Amount, Container, Resources};
use scheduler_core::{JobLaunch, Launch};
use statemachine::Time;

use crate::container::Shared;

/// Longer labels are not copied to the environment, as in Marathon.
const LABEL_BYTES_MAX: usize = 512;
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
    if let Some(image) = &container.image {
        set("MARATHON_APP_DOCKER_IMAGE", image.name.clone());
    }
    let prefix = if shared.is_pod() { "MARATHON_CONTAINER" } else { "MARATHON_APP" };
    let Resources { cpus, mem, disk, gpus } = container.resources;
    for (name, amount) in [("CPUS", cpus), ("MEM", mem), ("DISK", disk)] {
        set(&format!("{prefix}_RESOURCE_{name}"), decimal(amount));
    }
    set(&format!("{prefix}_RESOURCE_GPUS"), gpus.to_string());
    let labels = container.labels.iter();
    let labels =
        labels.filter(|(key, it)| key.len() < LABEL_BYTES_MAX && it.len() < LABEL_BYTES_MAX);
    let labels: Vec<_> = labels.map(|(key, value)| (variable_name(key), value)).collect();
    let names: Vec<&str> = labels.iter().map(|(key, _)| key.as_str()).collect();
    set("MARATHON_APP_LABELS", names.join(" "));
    for (key, value) in labels {
        set(&format!("MARATHON_APP_LABEL_{key}"), value.clone());
    }
    if let Some(name) = &container.name {
        set("MARATHON_CONTAINER_ID", name.clone());
    }
    add_ports(variables, shared);
}

fn add_ports(variables: &mut Variables, shared: &Shared<'_>) {
    let mut set = |name: String, value: u16| drop(variables.insert(name, value.to_string()));
    for (index, port) in shared.ports.iter().enumerate() {
        match port.declared.name.as_deref().map(variable_name) {
            Some(name) if shared.is_pod() => {
                set(format!("ENDPOINT_{name}"), port.outer());
                if let Some(host) = port.host {
                    set(format!("EP_HOST_{name}"), host);
                }
                set(format!("EP_CONTAINER_{name}"), port.container);
            }
            name => {
                let declared = port.declared.container.or(port.declared.service);
                for suffix in name.into_iter().chain(declared.map(|it| it.to_string())) {
                    set(format!("PORT_{suffix}"), port.outer());
                }
                set(format!("PORT{index}"), port.outer());
            }
        }
    }
    if let Some(first) = shared.ports.first().filter(|_| !shared.is_pod()) {
        set("PORT".into(), first.outer());
        let numbers: Vec<String> = shared.ports.iter().map(|it| it.outer().to_string()).collect();
        variables.insert("PORTS".into(), numbers.join(","));
    }
}

/// Adds the variables that Chronos sets, and those of the run.
pub(crate) fn add_job(variables: &mut Variables, launch: &JobLaunch<'_>, container: &Container) {
    let (JobLaunch { run, attempt, .. }, resources) = (launch, container.resources);
    let all = [
        ("mesos_task_id", attempt.task.to_string()),
        ("CHRONOS_JOB_NAME", launch.job.name.to_string()),
        // The template of a job with an owner replaces this.
        ("CHRONOS_JOB_OWNER", String::new()),
        ("CHRONOS_JOB_RUN_TIME", timestamp(run.due)),
        ("CHRONOS_JOB_RUN_ATTEMPT", attempt.number.to_string()),
        ("CHRONOS_RESOURCE_CPU", decimal(resources.cpus)),
        ("CHRONOS_RESOURCE_MEM", decimal(resources.mem)),
        ("CHRONOS_RESOURCE_DISK", decimal(resources.disk)),
        ("MESOLITH_JOB_RUN", run.number.to_string()),
        ("MESOLITH_JOB_INDEX", attempt.index.to_string()),
        ("MESOLITH_JOB_COUNT", run.count.to_string()),
    ];
    variables.extend(all.map(|(name, value)| (name.to_owned(), value)));
}

/// Formats an amount with at least one decimal place, as the JVM does.
fn decimal(amount: Amount) -> String {
    format!("{:?}", f64::from(amount))
}

fn variable_name(text: &str) -> String {
    let convert = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    text.chars().map(convert).collect()
}
