//! Decides how long a command that follows output waits for the agents of tasks that have ended.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::sandboxes::Listed;

/// How long to wait for an unreachable agent.
pub(crate) const AGENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Since when each agent is unreachable. A lost agent thus delays the output once, and not for each of its tasks.
#[derive(Default)]
pub(super) struct Outages(BTreeMap<Option<String>, Instant>);

impl Outages {
    /// Notes which of some tasks were unreachable, and returns whether to read them again. A running task is read again anyway.
    pub(super) fn should_retry(
        &mut self,
        tasks: &[Listed],
        is_unreachable: impl Fn(&str) -> bool,
        now: Instant,
    ) -> bool {
        let (failed, read): (Vec<_>, Vec<_>) = tasks.iter().partition(|it| is_unreachable(&it.id));
        for task in read.iter().filter(|task| failed.iter().all(|it| it.agent != task.agent)) {
            self.0.remove(&task.agent);
        }
        let mut retries = false;
        for task in failed {
            let since = *self.0.entry(task.agent.clone()).or_insert(now);
            retries |= task.has_ended && now.duration_since(since) < AGENT_TIMEOUT;
        }
        retries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_awaited_once_for_each_outage() {
        let task = |has_ended| [Listed { id: "t".into(), has_ended, agent: Some("a".into()) }];
        let (mut outages, began) = (Outages::default(), Instant::now());
        for (has_ended, is_unreachable, seconds, expected) in [
            (false, true, 0, false),
            (true, true, 119, true),
            (true, true, 120, false),
            (true, false, 130, false),
            (true, true, 140, true),
        ] {
            let now = began + Duration::from_secs(seconds);
            let retries = outages.should_retry(&task(has_ended), |_| is_unreachable, now);
            assert_eq!(retries, expected, "{seconds}");
        }
    }
}
