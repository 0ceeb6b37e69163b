//! Reads some of the cluster's tasks. Apache Mesos returns all of them, so callers select again.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::v1::master::call::Type;
use protocol::v1::master::response::GetTasks;

use super::leader::Leader;
use super::operator::{OperatorError, PATH};

impl Leader {
    /// Returns at least the tasks whose id starts with one of `prefixes`.
    pub(crate) async fn tasks_starting_with(
        &self,
        prefixes: &[&str],
    ) -> Result<GetTasks, OperatorError> {
        if prefixes.is_empty() {
            return Ok(GetTasks::default());
        }
        self.tasks_with("task_id_prefix", common_prefix(prefixes)).await
    }

    /// Returns at least the tasks on an agent.
    pub(crate) async fn tasks_of_agent(&self, agent_id: &str) -> Result<GetTasks, OperatorError> {
        self.tasks_with("agent_id", agent_id).await
    }

    async fn tasks_with(&self, name: &str, value: &str) -> Result<GetTasks, OperatorError> {
        let path = format!("{PATH}?{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        Ok(self.operate_at(&path, Type::GetTasks).await?.get_tasks.unwrap_or_default())
    }
}

/// Returns the longest text with which all `texts` start.
pub(crate) fn common_prefix<'a>(texts: &[&'a str]) -> &'a str {
    let shared = |prefix: &'a str, text: &'a str| {
        let equal = prefix.chars().zip(text.chars()).take_while(|(one, other)| one == other);
        &prefix[..equal.map(|(character, _)| character.len_utf8()).sum::<usize>()]
    };
    texts.iter().copied().reduce(shared).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_common_prefix_ends_between_characters() {
        assert_eq!(common_prefix(&["shop_web.1", "shop_worker.2", "shop_w"]), "shop_w");
        assert_eq!(common_prefix(&["aä", "aö"]), "a");
        assert_eq!([common_prefix(&["a", "b"]), common_prefix(&[])], ["", ""]);
    }
}
