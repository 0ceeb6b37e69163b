//! Finds the service that a command names, and reads fields of responses.

use std::str::FromStr;

use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::client::{Leader, ServiceError};
pub(super) use crate::verbs::definitions::{items, text};

const PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.');

/// An absolute service id, encoded for a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServiceId(pub(super) String);

impl FromStr for ServiceId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_matches('/');
        if text.is_empty() || text.split('/').any(|it| matches!(it, "." | "..")) {
            return Err("expected a service id such as web or /prod/web");
        }
        Ok(Self(format!("/{}", utf8_percent_encode(text, PATH))))
    }
}

impl ServiceId {
    /// Reads the service's details, if it exists.
    pub(super) async fn look_up(&self, leader: &Leader) -> anyhow::Result<Option<Value>> {
        match leader.read_services(&format!("mesolith/services{}", self.0)).await {
            Err(error)
                if error
                    .downcast_ref::<ServiceError>()
                    .is_some_and(|it| it.status == StatusCode::NOT_FOUND) =>
            {
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    /// Reads the service's details, or fails with the names that are similar.
    pub(super) async fn find(&self, leader: &Leader) -> anyhow::Result<Value> {
        if let Some(service) = self.look_up(leader).await? {
            return Ok(service);
        }
        let all = leader.read_services("mesolith/services").await?;
        let near = replay::near(&self.0, items(&all["services"]).iter().map(|it| text(&it["id"])));
        Err(replay::Unknown {
            what: "service",
            name: self.0.clone(),
            place: "in this cluster".into(),
            near,
        }
        .into())
    }
}

/// Returns the route of a service under `/v2`.
pub(super) fn route(service: &Value) -> String {
    format!("{}s{}", text(&service["kind"]), text(&service["id"]))
}

/// Sets the instance count in the definition of an app or pod.
pub(super) fn set_instances(definition: &mut Value, count: Value) {
    let Some(fields) = definition.as_object_mut() else { return };
    if !fields.contains_key("containers") {
        fields.insert("instances".into(), count);
    } else if let Some(scaling) =
        fields.entry("scaling").or_insert_with(|| serde_json::json!({})).as_object_mut()
    {
        scaling.insert("instances".into(), count);
    }
}

/// Formats one entry of a `changes` list.
pub(super) fn change(change: &Value) -> String {
    format!("{}: {} -> {}", text(&change["path"]), change["from"], change["to"])
}
