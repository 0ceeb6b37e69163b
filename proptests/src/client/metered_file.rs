//! The definitions of a service that uses more memory than it reserves, and of jobs that compete with it for memory and bandwidth.

use scheduler_core::State;
use scheduler_core::model::{Instance, Service};
use scheduler_core::template::Variable;
use serde_json::{Value, json};

use super::Program;
use super::definition::{BACKOFF_MS, RETRY_DELAY_MS};
use crate::plan::Release;

/// The bandwidth of each host.
pub const LINK_MBITS: i64 = 100;
/// The memory of each host. It has room for a job's task beside the service's highest use.
pub const HOST_MB: u64 = 2048;
/// The id of the service.
pub const SERVICE: &str = "/metered/cache";
pub(super) const INSTANCES: u8 = 2;
/// The memory limits the first job, and the bandwidth the second.
pub const JOBS: [&str; 2] = ["bulk", "upload"];
const ROLE: &str = "metered";
/// The variable that states how many megabytes an instance uses above its reservation.
const OVERUSE_VARIABLE: &str = "OVERUSE";

/// Returns the Mbit/s that each task of a workload requests.
pub fn bandwidth(workload: &str) -> i64 {
    match workload {
        SERVICE => 15,
        "bulk" => 5,
        "upload" => 40,
        _ => 0,
    }
}

/// Iterates over the instances that have started, with the megabytes that each uses above its reservation.
pub fn overuse_of(state: &State) -> impl Iterator<Item = (&Service, &Instance, u64)> {
    state
        .services
        .values()
        .filter(|service| service.id.as_str() == SERVICE && !service.is_removed)
        .flat_map(|service| {
            service.instances.values().filter(|instance| instance.ready_at.is_some()).filter_map(
                move |instance| {
                    let container =
                        service.version_of(instance).spec.template.containers.first()?;
                    let Variable::Text(text) = container.environment.get(OVERUSE_VARIABLE)? else {
                        return None;
                    };
                    Some((&**service, &**instance, text.parse().ok()?))
                },
            )
        })
}

fn container(workload: &str, cpus: f64, mem: u64, written_at: u64) -> Value {
    let program = Program {
        workload: workload.to_owned(),
        written_at,
        release: Release::Good,
        request: None,
    };
    json!({"command": {"shell": program.to_string()}, "resources": {"cpus": cpus, "mem": mem, "networkBandwidth": bandwidth(workload)}})
}

pub(super) fn service(size: u8, written_at: u64) -> Value {
    let mut container = container(SERVICE, 0.005, 8, written_at);
    container["environment"] = json!({OVERUSE_VARIABLE: (u64::from(size % 4) * 130).to_string()});
    json!({
        "id": SERVICE, "instances": INSTANCES, "placement": {"role": ROLE}, "template": {"containers": [container], "network": "host"},
        "update": {"minimumHealthy": 0.5, "maximumSurge": 0}, "backoff": {"initial": BACKOFF_MS / 1000, "maximum": 5},
    })
}

pub(super) fn job(name: &str, written_at: u64) -> Value {
    let container = container(name, 0.0, if name == JOBS[0] { 480 } else { 16 }, written_at);
    json!({
        "name": name, "count": 12, "placement": {"role": ROLE}, "template": {"containers": [container], "network": "host"},
        "retries": 2, "retryDelay": RETRY_DELAY_MS / 1000, "unreachable": 20,
    })
}
