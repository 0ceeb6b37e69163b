//! Access control lists (ACLs). The first entry that matches a request decides it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::Action;

/// Those of `get_endpoints`: Mesos's, and `/metrics`.
const ENDPOINTS: [&str; 7] = [
    "/containers",
    "/containerizer/debug",
    "/files/debug",
    "/logging/toggle",
    "/metrics",
    "/metrics/snapshot",
    "/monitor/statistics",
];

/// Parsed ACLs.
#[derive(Clone, Debug, Eq)]
pub struct Acls {
    entries: BTreeMap<Action, Vec<Entry>>,
    /// Whether what no entry covers is allowed.
    permissive: bool,
    /// As it was given.
    text: String,
    /// The source file, unless the ACLs were given inline.
    path: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    principals: Entity,
    objects: Entity,
}

/// Some, all, or nobody and nothing.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entity {
    #[serde(default)]
    r#type: Kind,
    #[serde(default, deserialize_with = "repeated")]
    values: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    #[default]
    Some,
    Any,
    None,
}

/// Why a text is no access control lists.
#[derive(Debug, thiserror::Error)]
pub enum AclsError {
    /// The file that it names cannot be read.
    #[error("cannot read ACL file {path}: {source}")]
    Read {
        /// The file.
        path: String,
        /// Why not.
        source: std::io::Error,
    },
    /// It is no JSON object.
    #[error("cannot parse ACLs: {0}")]
    Json(serde_json::Error),
    /// Nothing that can be allowed has this name.
    #[error("unknown ACL action '{0}'")]
    Unknown(String),
    /// One entry is not as it should be.
    #[error("invalid ACL entry {number} of '{action}': {fault}")]
    Entry {
        /// Of which action.
        action: &'static str,
        /// Which one, from 1.
        number: usize,
        /// What is wrong.
        fault: String,
    },
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Acls {
    /// Reads the source file again. Inline ACLs are returned unchanged.
    pub fn reread(&self) -> Result<Self, AclsError> {
        self.path.as_deref().map_or_else(|| Ok(self.clone()), str::parse)
    }

    /// Whether `principal` may do `action` to `object`. Nobody in particular is allowed what everybody is; without an
    /// object, it is about all of them.
    pub fn allow(&self, action: Action, principal: Option<&str>, object: Option<&str>) -> bool {
        let entries = self.entries.get(&action).map_or(&[][..], Vec::as_slice);
        let covering =
            entries.iter().find(|it| it.principals.covers(principal) && it.objects.covers(object));
        covering.map_or(self.permissive, |it| {
            it.principals.r#type != Kind::None && it.objects.r#type != Kind::None
        })
    }

    /// Whether `principal` may do `action` to every single object.
    pub fn allow_all(&self, action: Action, principal: Option<&str>) -> bool {
        let entries = self.entries.get(&action).into_iter().flatten();
        for entry in entries.filter(|entry| entry.principals.covers(principal)) {
            let allows =
                entry.principals.r#type != Kind::None && entry.objects.r#type != Kind::None;
            if !allows || entry.objects.r#type == Kind::Any {
                return allows;
            }
        }
        self.permissive
    }

    fn read(text: &str) -> Result<Self, AclsError> {
        let mut lists: Map<String, Value> = serde_json::from_str(text).map_err(AclsError::Json)?;
        let permissive = lists.remove("permissive").map(boolean).transpose();
        let permissive = permissive.map_err(AclsError::Json)?.unwrap_or(true);
        let mut entries = BTreeMap::<_, Vec<Entry>>::new();
        for (name, list) in lists {
            let action = Action::find(&name).ok_or(AclsError::Unknown(name))?;
            let list = repeated::<_, Map<String, Value>>(list).map_err(AclsError::Json)?;
            let read = list.into_iter().enumerate().map(|(index, entry)| {
                let fault =
                    |fault| AclsError::Entry { action: action.name(), number: index + 1, fault };
                Entry::read(action, entry).map_err(fault)
            });
            entries.insert(action, read.collect::<Result<_, _>>()?);
        }
        // ACLs written for Mesos lack `change_quorum`; the closest Mesos action stands in.
        if let Some(fallback) = entries.get(&Action::MarkAgentsGone).cloned() {
            entries.entry(Action::ChangeQuorum).or_insert(fallback);
        }
        Ok(Self { entries, permissive, text: text.to_owned(), path: None })
    }
}

impl Entry {
    fn read(action: Action, mut entry: Map<String, Value>) -> Result<Self, String> {
        let mut take = |name: &str| {
            let entity = entry.remove(name).ok_or_else(|| format!("missing field '{name}'"))?;
            Entity::deserialize(entity).map_err(|error| format!("'{name}': {error}"))
        };
        let read = Self { principals: take("principals")?, objects: take(action.objects())? };
        if action.is_whole() && read.objects.r#type == Kind::Some {
            return Err(format!("'{}' must be ANY or NONE", action.objects()));
        }
        let is_asked = |path: &&String| !ENDPOINTS.contains(&path.as_str());
        if let Some(path) = read.objects.values.iter().find(is_asked)
            && action == Action::GetEndpoints
        {
            return Err(format!(
                "unsupported path '{path}'; expected one of {}",
                ENDPOINTS.join(", ")
            ));
        }
        match entry.keys().next() {
            Some(other) => Err(format!("unknown field '{other}'")),
            None => Ok(read),
        }
    }
}

impl Entity {
    /// Whether it speaks of somebody or something; of all, if that is none in particular.
    fn covers(&self, one: Option<&str>) -> bool {
        let is_meant = |value: &String| one.is_some_and(|one| is_within(one, value));
        self.r#type != Kind::Some || self.values.iter().any(is_meant)
    }
}

/// Reads a boolean that may be quoted, as Mesos does.
fn boolean(value: Value) -> serde_json::Result<bool> {
    match value {
        Value::String(text) => serde_json::from_str(&text),
        other => bool::deserialize(other),
    }
}

/// Reads a repeated field that may be a single value or null, as Mesos does.
pub(super) fn repeated<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    input: D,
) -> Result<Vec<T>, D::Error> {
    let items = match Value::deserialize(input)? {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        single => vec![single],
    };
    items.into_iter().map(|item| T::deserialize(item).map_err(D::Error::custom)).collect()
}

/// `a/%` means all roles below `a`.
fn is_within(one: &str, value: &str) -> bool {
    let above = value.strip_suffix('%').filter(|above| above.ends_with('/'));
    one == value || above.is_some_and(|above| one.len() > above.len() && one.starts_with(above))
}

impl FromStr for Acls {
    type Err = AclsError;

    /// Reads JSON, or the file of it that is named by its path or as `file://`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim_start().starts_with(['{', '[']) {
            return Self::read(text);
        }
        let path = text.strip_prefix("file://").unwrap_or(text);
        let read = crate::text_file::read(path);
        let read = read.map_err(|source| AclsError::Read { path: path.to_owned(), source })?;
        Ok(Self { path: Some(text.to_owned()), ..Self::read(&read)? })
    }
}

impl fmt::Display for Acls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each request as `principal role`, `-` for nobody or nothing in particular.
    fn check(text: &str, allowed: &[&str], refused: &[&str]) {
        let acls: Acls = text.parse().expect("lists");
        let named = |part: &str| (part != "-").then(|| part.to_owned());
        for (requests, expected) in [(allowed, true), (refused, false)] {
            for request in requests {
                let (principal, role) = request.split_once(' ').expect("two parts");
                let (principal, role) = (named(principal), named(role));
                let (principal, role) = (principal.as_deref(), role.as_deref());
                let found = acls.allow(Action::RegisterFrameworks, principal, role);
                assert_eq!(found, expected, "{text}: {request}");
            }
        }
    }

    fn entry(principals: &str, roles: &str) -> String {
        format!(r#"{{"principals":{{{principals}}},"roles":{{{roles}}}}}"#)
    }

    /// semantics 302, with the examples of Mesos's `docs/authorization.md`
    #[test]
    fn the_first_entry_that_covers_a_request_decides() {
        let (foo, nobody) = (r#""values":["foo"]"#, r#""type":"NONE""#);
        let analytics = r#""values":["analytics"]"#;
        let only_foo = format!(
            r#"{{"register_frameworks":[{},{}]}}"#,
            entry(foo, analytics),
            entry(nobody, analytics)
        );
        check(&only_foo, &["foo analytics", "foo ads", "bar ads", "- ads"], &["bar analytics"]);
        let foo_only_there = format!(
            r#"{{"register_frameworks":[{},{}]}}"#,
            entry(foo, analytics),
            entry(foo, nobody)
        );
        check(&foo_only_there, &["foo analytics", "bar analytics"], &["foo ads", "foo -"]);
        let strict =
            format!(r#"{{"permissive":false,"register_frameworks":[{}]}}"#, entry(foo, analytics));
        check(&strict, &["foo analytics"], &["foo ads", "bar analytics", "- analytics", "foo -"]);
        let all = r#""type":"ANY""#;
        let reversed =
            format!(r#"{{"register_frameworks":[{},{}]}}"#, entry(nobody, all), entry(foo, all));
        check(&reversed, &[], &["foo analytics", "- -"]);
        check("{}", &["foo analytics", "- -"], &[]);
    }

    #[test]
    fn what_is_forbidden_for_one_object_is_not_allowed_for_all() {
        let (foo, nobody) = (r#""values":["foo"]"#, r#""type":"NONE""#);
        let (all, one) = (r#""type":"ANY""#, r#""values":["a"]"#);
        let check = |entries: &[String], expected: [bool; 2]| {
            let text = format!(r#"{{"register_frameworks":[{}]}}"#, entries.join(","));
            let acls: Acls = text.parse().expect("lists");
            let allowed = |who| acls.allow_all(Action::RegisterFrameworks, Some(who));
            assert_eq!(["foo", "bar"].map(allowed), expected, "{text}");
        };
        check(&[], [true, true]);
        check(&[entry(nobody, one)], [false, false]);
        check(&[entry(foo, all), entry(nobody, one)], [true, false]);
        check(&[entry(foo, one), entry(nobody, one)], [false, false]);
        check(&[entry(foo, nobody)], [false, true]);
        check(&[entry(foo, one)], [true, true]);
    }

    #[test]
    fn roles_below_one_are_meant_at_once() {
        let below = format!(
            r#"{{"permissive":false,"register_frameworks":[{}]}}"#,
            entry(r#""type":"ANY""#, r#""values":["eng/%"]"#)
        );
        check(&below, &["foo eng/web", "- eng/web/a"], &["foo eng", "foo eng/", "foo engine"]);
    }

    #[test]
    fn quoted_booleans_and_single_values_are_accepted() {
        let single = entry(r#""values":"foo""#, r#""values":"a""#);
        let text = format!(r#"{{"permissive":"false","register_frameworks":{single}}}"#);
        check(&text, &["foo a"], &["foo b", "bar a"]);
    }

    fn check_fault(text: &str, fault: &str) {
        let error = text.parse::<Acls>().expect_err(text).to_string();
        assert!(error.contains(fault), "{text}: {error}");
    }

    /// semantics 302
    #[test]
    fn what_would_not_count_is_refused() {
        check_fault("", "cannot read ACL file ");
        check_fault("[]", "cannot parse");
        check_fault(r#"{"permissive":"no"}"#, "cannot parse");
        check_fault(r#"{"run_task":[]}"#, "unknown ACL action 'run_task'");
        check_fault(r#"{"run_tasks":[{}]}"#, "entry 1 of 'run_tasks'");
        let users = r#"{"run_tasks":[{"principals":{"type":"ANY"}}]}"#;
        check_fault(users, "missing field 'users'");
        let kind = r#"{"run_tasks":[{"principals":{"type":"admin"},"users":{"type":"ANY"}}]}"#;
        check_fault(kind, "unknown variant `admin`");
        let more = r#"{"run_tasks":[{"principals":{},"users":{},"roles":{}}]}"#;
        check_fault(more, "unknown field 'roles'");
        let path = r#"{"get_endpoints":[{"principals":{},"paths":{"values":["/state"]}}]}"#;
        check_fault(path, "unsupported path '/state'; expected one of /containers");
        let one = r#"{"drain_agents":[{"principals":{},"agents":{"values":["S0"]}}]}"#;
        check_fault(one, "'agents' must be ANY or NONE");
        check_fault("/no/such/file", "cannot read ACL file /no/such/file");
        check_fault("file:///no/such/file", "cannot read");
    }
}
