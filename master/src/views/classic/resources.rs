//! Converts state machine resources to the flat JSON of the classic endpoints.

use protocol_server::flat_resources::{Amount, FlatResources};
use statemachine::resources::{Resource, Value};

/// Sums resources by name, regardless of reservations.
pub(super) fn flat<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> FlatResources<'a> {
    let mut flat = FlatResources::default();
    for resource in resources {
        let amount = match &resource.value {
            Value::Scalar(scalar) => Amount::Scalar(scalar.to_f64()),
            Value::Ranges(ranges) => Amount::Ranges(ranges.iter().collect()),
            Value::Set(items) => Amount::Set(items.iter().map(AsRef::as_ref).collect()),
        };
        flat.add(resource.name.as_str(), resource.revocable, amount);
    }
    flat
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resources after a `|` are revocable.
    fn check(text: &str, expected: &str) {
        let (non_revocable, revocable) = text.split_once('|').unwrap_or((text, ""));
        let mut parsed = protocol::resource::parse(non_revocable, "*").expect("resources");
        for mut resource in protocol::resource::parse(revocable, "*").expect("resources") {
            resource.revocable = Some(protocol::v1::resource::RevocableInfo {});
            parsed.push(resource);
        }
        let resources = crate::wire::convert::resources::read(&parsed).expect("valid");
        let written = serde_json::to_value(flat(&resources)).expect("an object");
        let expected: serde_json::Value = serde_json::from_str(expected).expect("JSON");
        assert_eq!(written, expected);
    }

    #[test]
    fn resources_are_flat() {
        check("", r#"{"cpus":0.0,"mem":0.0,"disk":0.0,"gpus":0.0}"#);
        check(
            "cpus:1.5;cpus(a):1;ports:[1-2,5-9];things:{a,b}",
            r#"{"cpus":2.5,"mem":0.0,"disk":0.0,"gpus":0.0,"ports":"[1-2, 5-9]",
                "things":"{a, b}"}"#,
        );
        check(
            "cpus:1;mem:64|cpus:3;gpus:1",
            r#"{"cpus":1.0,"cpus_revocable":3.0,"mem":64.0,"disk":0.0,"gpus":0.0,
                "gpus_revocable":1.0}"#,
        );
    }
}
