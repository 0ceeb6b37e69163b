//! Reads some of the cluster's tasks, agents and frameworks. Apache Mesos returns all of them, so callers select again.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::v1::master::Response;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::{GetAgents, GetFrameworks, GetTasks};

use super::leader::Leader;
use super::operator::{OperatorError, PATH};

/// More ids would make the URL too long.
const SENT_IDS_MAX: usize = 100;

impl Leader {
    /// Returns at least the tasks whose id starts with one of `prefixes`.
    pub(crate) async fn tasks_starting_with(
        &self,
        prefixes: &[&str],
    ) -> Result<GetTasks, OperatorError> {
        if prefixes.is_empty() {
            return Ok(GetTasks::default());
        }
        self.tasks_with(&[("task_id_prefix", common_prefix(prefixes))]).await
    }

    /// Returns at least the tasks on an agent.
    pub(crate) async fn tasks_of_agent(&self, agent_id: &str) -> Result<GetTasks, OperatorError> {
        self.tasks_with(&[("agent_id", agent_id)]).await
    }

    /// Returns at least the tasks that the parameters of `GET_TASKS` select.
    pub(crate) async fn tasks_with(
        &self,
        parameters: &[(&str, &str)],
    ) -> Result<GetTasks, OperatorError> {
        Ok(self.select(Type::GetTasks, parameters).await?.get_tasks.unwrap_or_default())
    }

    /// Returns at least the agents with these ids.
    pub(crate) async fn agents_with_ids(&self, ids: &[&str]) -> Result<GetAgents, OperatorError> {
        if ids.is_empty() {
            return Ok(GetAgents::default());
        }
        let sent = if ids.len() <= SENT_IDS_MAX { ids } else { &[] };
        let parameters: Vec<_> = sent.iter().map(|id| ("agent_id", *id)).collect();
        Ok(self.select(Type::GetAgents, &parameters).await?.get_agents.unwrap_or_default())
    }

    /// Returns at least the agents with this hostname, id or end of an id.
    pub(crate) async fn agents_named(&self, name: &str) -> Result<GetAgents, OperatorError> {
        Ok(self.select(Type::GetAgents, &[("agent", name)]).await?.get_agents.unwrap_or_default())
    }

    /// Returns the frameworks, possibly without their offers and resources.
    pub(crate) async fn brief_frameworks(&self) -> Result<GetFrameworks, OperatorError> {
        Ok(self
            .select(Type::GetFrameworks, &[("brief", "true")])
            .await?
            .get_frameworks
            .unwrap_or_default())
    }

    async fn select(
        &self,
        kind: Type,
        parameters: &[(&str, &str)],
    ) -> Result<Response, OperatorError> {
        let mut path = PATH.to_owned();
        for (position, (name, value)) in parameters.iter().enumerate() {
            path.extend([if position == 0 { "?" } else { "&" }, name, "="]);
            path.extend(utf8_percent_encode(value, NON_ALPHANUMERIC));
        }
        self.operate_at(&path, kind).await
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
