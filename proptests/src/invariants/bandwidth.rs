//! Each container is limited to the bandwidth that its user requested, and a host's limits fit its link.

use protocol::v1::TaskInfo;
use statemachine::resources::Scalar;

use super::{Violation, require};
use crate::client::Program;
use crate::client::metered_file::{LINK_MBITS, bandwidth};

/// Returns the thousandths of the resource from which an agent derives a container's limit.
fn limit(task: &TaskInfo) -> i64 {
    let resources = task.resources.iter().filter(|resource| resource.name == "network_bandwidth");
    resources
        .filter_map(|resource| resource.scalar.as_ref())
        .map(|scalar| Scalar::from_f64(scalar.value).0)
        .sum()
}

/// Checks a task that starts on a host. `running` includes it.
pub fn started<'a>(
    task: &TaskInfo,
    program: &Program,
    running: impl Iterator<Item = &'a TaskInfo>,
) -> Result<(), Violation> {
    let (id, requested) = (&task.task_id.value, bandwidth(&program.workload));
    require(
        limit(task) == requested * 1000,
        "a container has the bandwidth of its definition",
        || format!("{id} has {} of {requested} Mbit/s", Scalar(limit(task))),
    )?;
    let used: i64 = running.map(limit).sum();
    require(used <= LINK_MBITS * 1000, "no agent runs more than it has", || {
        format!("{id} takes its link to {} Mbit/s", Scalar(used))
    })
}
