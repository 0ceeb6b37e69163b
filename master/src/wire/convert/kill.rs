//! Converts kill policies.

use protocol::agents::{Kill, OwnKillPolicy};
use protocol::v1::{DurationInfo, KillPolicy, TaskInfo};
use statemachine::task::Task;

use super::decode_own;

/// Builds the message that kills a task, from its journaled policy.
pub(crate) fn kill(
    (framework_id, task_id): (String, String),
    task: Option<&Task>,
    policy: &[u8],
    max_grace_ns: Option<u64>,
) -> Kill {
    let is_permanent = decode_own::<OwnKillPolicy>(policy).is_permanent;
    Kill {
        framework_id,
        task_id,
        kill_policy: kill_policy(task, policy, max_grace_ns),
        is_permanent,
    }
}

/// Returns the kill policy to send to the agent, or `None` for the task's own. On a draining agent the grace period is
/// capped at `max_grace_ns`, which is also its default.
fn kill_policy(task: Option<&Task>, given: &[u8], max_grace_ns: Option<u64>) -> Option<KillPolicy> {
    let given: Option<KillPolicy> = (!given.is_empty()).then(|| decode_own(given));
    let given = given.filter(|policy| policy.grace_period.is_some());
    let Some(max) = max_grace_ns else { return given };
    let max = i64::try_from(max).unwrap_or(i64::MAX);
    let own = || decode_own::<TaskInfo>(&task?.payload).kill_policy;
    let policy = given.or_else(own);
    let grace = policy.and_then(|policy| policy.grace_period).map(|grace| grace.nanoseconds);
    let nanoseconds = grace.map_or(max, |grace| grace.min(max));
    Some(KillPolicy { grace_period: Some(DurationInfo { nanoseconds }) })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn policy(nanoseconds: i64) -> KillPolicy {
        KillPolicy { grace_period: Some(DurationInfo { nanoseconds }) }
    }

    fn check(given: Option<i64>, max: Option<u64>, expected: Option<i64>) {
        let bytes = given.map_or_default(|it| policy(it).encode_to_vec());
        assert_eq!(kill_policy(None, &bytes, max), expected.map(policy), "{given:?} {max:?}");
    }

    #[test]
    fn the_shorter_grace_period_applies() {
        check(None, None, None);
        check(Some(5), None, Some(5));
        check(Some(5), Some(9), Some(5));
        check(Some(9), Some(5), Some(5));
        check(None, Some(5), Some(5));
        check(None, Some(u64::MAX), Some(i64::MAX));
    }
}
