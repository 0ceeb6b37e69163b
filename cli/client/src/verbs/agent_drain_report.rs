//! Describes what a drain does to the services and jobs on an agent, and which updates it waits for.

use std::collections::BTreeSet;

use platform_state::conditions::Code;
use routes::types::{DrainedWorkload, Treatment};

use super::agent_show::tasks_on;
use crate::client::Leader;
use crate::say::say;

/// The number of polls between two reads of all tasks.
const POLLS_PER_TASK_READ: u32 = 10;

/// Returns one line for each service and job on an agent.
pub(super) async fn lines(leader: &Leader, agent_id: &str) -> anyhow::Result<Vec<String>> {
    let drain = leader.call(routes::DRAIN.at(agent_id)).await?;
    Ok(drain.workloads.iter().map(describe).collect())
}

/// The lines that a drain has printed and that still apply.
#[derive(Debug, Default)]
pub(super) struct Progress {
    printed: BTreeSet<String>,
    /// The lines about unacknowledged updates.
    updates: Vec<String>,
    polls: u32,
}

impl Progress {
    /// Prints the lines that have changed. The drain does not depend on them: a principal may drain without
    /// permission to read services.
    pub(super) async fn print(&mut self, leader: &Leader, agent_id: &str) {
        self.polls += 1;
        if self.polls.is_multiple_of(POLLS_PER_TASK_READ) {
            let updates = unacknowledged(leader, agent_id).await;
            updates.iter().filter(|it| !self.updates.contains(it)).for_each(|it| say(it));
            self.updates = updates;
        }
        let Ok(lines) = lines(leader, agent_id).await else { return };
        lines.iter().filter(|it| !self.printed.contains(*it)).for_each(|it| say(it));
        self.printed = lines.into_iter().collect();
    }
}

/// Returns one line for each terminal task whose framework has not acknowledged its update.
async fn unacknowledged(leader: &Leader, agent_id: &str) -> Vec<String> {
    let tasks = tasks_on(leader, agent_id).await.unwrap_or_default();
    let lines = tasks.iter().filter(|it| it.state().is_terminal()).map(|task| {
        let (framework, state) = (&task.framework_id.value, task.state().as_str_name());
        format!(
            "waits for framework {framework} to acknowledge {state} of task {}",
            task.task_id.value
        )
    });
    lines.collect()
}

fn describe(workload: &DrainedWorkload) -> String {
    let DrainedWorkload { name, count, treatment, serving_elsewhere, reason, reason_code } =
        workload;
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
            let reason = reason.as_deref().map(|text| {
                let is_backoff = reason_code.as_deref() == Some(Code::BACKOFF.name);
                if is_backoff { "backing off after a failure" } else { text }
            });
            let reason = reason.map_or_default(|it| format!(": {it}"));
            let remedy = if reason_code.as_deref() == Some(Code::PLACEMENT.name) {
                "; add capacity, or end the wait with `agent drain --max-grace-period`"
            } else {
                ""
            };
            format!("{name}: waits for the replacements of {count} instance(s){reason}{remedy}")
        }
        Treatment::Finish => format!("job {name}: waits for {count} task(s) to finish"),
        Treatment::StopLast => {
            format!("{name}: stops its per-agent instance after all other tasks")
        }
        Treatment::Unknown => format!("{name}: stops {count} task(s)"),
    }
}
