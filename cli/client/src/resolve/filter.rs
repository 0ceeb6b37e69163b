//! Resolves the names in an event filter on a master.

use anyhow::bail;
use event_log::{Field, Filter};
use serde::Deserialize;

use crate::client::Leader;
use crate::say::say;

/// A field with more values than this would make the URL too long.
const SENT_VALUES_MAX: usize = 200;

#[derive(Deserialize)]
struct Response {
    filter: Vec<(String, String)>,
    unknown: Vec<UnknownValue>,
    /// Whether the whole history was searched.
    complete: bool,
}

#[derive(Deserialize)]
struct UnknownValue {
    field: String,
    message: String,
}

/// Returns whether a value of this field can become known later, so that it makes sense to wait for its events.
/// Frameworks and agents get ids that a name cannot be resolved to in advance.
pub fn can_appear(field: &str) -> bool {
    ![Field::Framework.name(), Field::Agent.name()].contains(&field)
}

/// Returns the part of a filter that fits in a request. The client must apply the rest.
pub fn sendable(filter: &Filter) -> Filter {
    Field::ALL.into_iter().fold(Filter::default(), |sent, field| {
        let values = filter.asked().filter(|it| it.0 == field).map(|it| it.1.to_owned());
        let values: Vec<_> = values.collect();
        if values.len() > SENT_VALUES_MAX { sent } else { sent.with(field, values) }
    })
}

impl Leader {
    /// Replaces names with ids, and fails on a value that matches nothing. When following, one that can still appear
    /// only causes a warning.
    pub async fn resolve_filter(
        &self,
        filter: Filter,
        is_following: bool,
    ) -> anyhow::Result<Filter> {
        if filter.asked().all(|(field, _)| matches!(field, Field::Event | Field::Cause)) {
            return Ok(filter);
        }
        let parameters: Vec<_> =
            filter.asked().map(|(field, value)| (field.name(), value.to_owned())).collect();
        let response: Response = match self.query("resolve", &parameters).await {
            Ok(response) => response,
            // A firewall rule may disable the endpoint. Ids still work.
            Err(error) => {
                say(&format!("warning: cannot resolve names, so only ids match: {error:#}"));
                return Ok(filter);
            }
        };
        for UnknownValue { field, message } in response.unknown {
            if response.complete && !(is_following && can_appear(&field)) {
                bail!(message);
            }
            say(&format!("warning: {message}"));
        }
        Ok(Field::ALL.into_iter().fold(Filter::default(), |filter, field| {
            let values = response.filter.iter().filter(|it| it.0 == field.name());
            filter.with(field, values.map(|it| it.1.clone()))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_with_too_many_ids_is_not_sent() {
        let ids = |count: usize| (0..count).map(|id| id.to_string());
        let small = Filter::default().with(Field::Agent, ids(SENT_VALUES_MAX));
        assert_eq!(
            sendable(&small.clone().with(Field::Framework, ids(SENT_VALUES_MAX + 1))),
            small
        );
    }
}
