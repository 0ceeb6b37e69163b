//! Describes what a drain does to the services and jobs on an agent.

use std::collections::BTreeSet;

use scheduler_api::types::{Drain, DrainedWorkload, Treatment};

use crate::client::Leader;
use crate::say::say;

/// Returns one line for each service and job on an agent.
pub(super) async fn lines(leader: &Leader, agent_id: &str) -> anyhow::Result<Vec<String>> {
    let drain: Drain = leader.workloads(&format!("drains/{agent_id}")).await?;
    Ok(drain.workloads.iter().map(describe).collect())
}

/// The lines that a drain has printed and that still apply.
#[derive(Debug, Default)]
pub(super) struct Progress(BTreeSet<String>);

impl Progress {
    /// Prints the lines that have changed. The drain does not depend on them: a principal may drain without
    /// permission to read services, and an older master lacks the route.
    pub(super) async fn print(&mut self, leader: &Leader, agent_id: &str) {
        let Ok(lines) = lines(leader, agent_id).await else { return };
        lines.iter().filter(|it| !self.0.contains(*it)).for_each(|it| say(it));
        self.0 = lines.into_iter().collect();
    }
}

fn describe(workload: &DrainedWorkload) -> String {
    let DrainedWorkload { name, count, treatment, serving_elsewhere, reason } = workload;
    match treatment {
        Treatment::Stop => {
            let rest = match serving_elsewhere {
                0 => "no other instance serves".to_owned(),
                others => format!("{others} serve on other agents"),
            };
            format!(
                "warning: {name}: stops {count} stateful instance(s) until the agent is reactivated; {rest}"
            )
        }
        Treatment::Restart => {
            format!("warning: {name}: stops its only instance, and then starts it elsewhere")
        }
        Treatment::Replace => {
            // The remaining delay would print a line per poll.
            let reason = reason.as_deref().map(|it| {
                if it.starts_with("backing off") { "backing off after a failure" } else { it }
            });
            let reason = reason.map(|it| format!(": {it}")).unwrap_or_default();
            format!("{name}: waits for the replacements of {count} instance(s){reason}")
        }
        Treatment::Finish => format!("job {name}: waits for {count} task(s) to finish"),
        Treatment::StopLast => {
            format!("{name}: stops its per-agent instance after all other tasks")
        }
        Treatment::Unknown => format!("{name}: stops {count} task(s)"),
    }
}
