//! Derives `/flags` and `GET_FLAGS` from the flag declarations.
//!
//! Every field of a flag struct is listed under its own name, unless it is `None` or has `#[serde(skip)]`. Nested
//! structs are flattened, lists are joined with commas, and durations use the Mesos format. A field whose type has no
//! suitable `Serialize` names one of the functions below in `#[serde(serialize_with)]`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use modules::ManifestFlags;
use protocol::access::OperatorFlags;
use protocol::duration_text;
use protocol::tls::TlsFlags;
use protocol::v1::DomainInfo;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

/// Returns the values of a flag struct by name, with passwords masked.
pub(crate) fn list(flags: &impl Serialize) -> BTreeMap<String, String> {
    let mut listed = BTreeMap::new();
    match serde_json::to_value(flags) {
        Ok(group) => add(&mut listed, "", &group),
        Err(error) => tracing::error!(%error, "cannot list the flags"),
    }
    listed
}

fn add(listed: &mut BTreeMap<String, String>, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::Object(group) if Duration::deserialize(value).is_err() => {
            for (name, value) in group {
                add(listed, name, value);
            }
        }
        _ => drop(listed.insert(name.to_owned(), protocol::redact::redacted(format(value)))),
    }
}

fn format(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(format).collect::<Vec<_>>().join(","),
        Value::Object(_) => {
            Duration::deserialize(value).map_or_else(|_| value.to_string(), duration_text::format)
        }
        _ => value.to_string(),
    }
}

/// Lists a value as its `Display` text.
pub(super) fn text<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

/// Lists a value as its `Display` text, if it is set.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
pub(super) fn optional_text<S: Serializer, T: Display>(
    value: &Option<T>,
    to: S,
) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(to)
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
pub(super) fn domain<S: Serializer>(value: &Option<DomainInfo>, to: S) -> Result<S::Ok, S::Error> {
    let json = value.as_ref().map(protocol::json::to_vec);
    json.as_deref().map(String::from_utf8_lossy).serialize(to)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference to the field")]
pub(super) fn size<S: Serializer>(bytes: &u64, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&protocol::size_text::format(*bytes))
}

// These groups are shared with the agent, and list themselves.

pub(super) fn tls<S: Serializer>(flags: &TlsFlags, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(flags.shown())
}

pub(super) fn operators<S: Serializer>(flags: &OperatorFlags, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(flags.shown())
}

pub(super) fn manifests<S: Serializer>(flags: &ManifestFlags, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(flags.shown())
}

#[cfg(test)]
mod tests {
    use super::list;
    use crate::config::tests::parse;

    #[test]
    fn values_are_listed_in_their_flag_syntax() {
        let domain = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#;
        let flags = [
            ("offer_timeout", "2mins"),
            ("masters", "a:1,b:1,c:1"),
            ("roles", "a,b/c"),
            ("role_sorter", "random"),
            ("weights", "a=2"),
            ("domain", domain),
            ("recovery_agent_removal_limit", "12.5%"),
            ("journal_max_bytes", "100"),
            ("authenticate_agents", "true"),
            ("module_timeout", "3secs"),
            ("advertise_ip", "::1"),
        ];
        let words = flags.map(|(name, value)| format!("--{}={value}", name.replace('_', "-")));
        let listed = list(&parse(&words.each_ref().map(String::as_str)).expect("flags"));
        for (name, value) in flags {
            assert_eq!(listed[name], value, "{name}");
        }
    }

    #[test]
    fn unset_flags_and_passwords_are_omitted() {
        let defaults = list(&parse(&[]).expect("flags"));
        assert_eq!((&*defaults["hooks"], &*defaults["port"]), ("", "5050"));
        for name in ["offer_timeout", "zk_session_timeout", "fair_sharing_excluded_resource_names"]
        {
            assert!(!defaults.contains_key(name), "{name}");
        }
        let listed = list(&parse(&["--zk=zk://user:hush@host:2181/mesos"]).expect("flags"));
        assert_eq!(listed["zk_session_timeout"], "10secs");
        assert!(!listed["zk"].contains("hush"), "{listed:?}");
    }
}
