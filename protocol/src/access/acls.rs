//! Access control lists (ACLs). The first entry that matches a request decides it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::Action;
use super::unique_keys::UniqueKeys;

/// Fields that older Mesos versions defined, by action. They are accepted if they restrict nothing.
const OBSOLETE_FIELDS: [(&str, &str); 2] =
    [("create_volumes", "volume_types"), ("reserve_resources", "resources")];

/// The paths that `get_endpoints` supports: those of Mesos, and `/metrics`.
const ENDPOINTS: [&str; 7] = [
    "/containers",
    "/containerizer/debug",
    "/files/debug",
    "/logging/toggle",
    "/metrics",
    "/metrics/snapshot",
    "/monitor/statistics",
];

/// The ACL that limits the priorities of services and jobs.
pub(super) const USE_PRIORITIES: &str = "use_priorities";

/// Parsed ACLs.
#[derive(Clone, Debug, Eq)]
pub struct Acls {
    entries: BTreeMap<Action, Vec<Entry>>,
    /// The entries of `use_priorities`, whose objects are numbers and ranges.
    priorities: Vec<Entry>,
    /// Whether a request that matches no entry is allowed.
    permissive: bool,
    /// The source text.
    text: String,
    /// The source file, unless the ACLs were given inline.
    path: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    principals: Entity,
    objects: Entity,
}

/// A set of principals or objects: `SOME`, `ANY` or `NONE`.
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

/// An error from parsing ACLs.
#[derive(Debug, thiserror::Error)]
pub enum AclsError {
    /// The file cannot be read.
    #[error("cannot read ACL file {path}: {source}")]
    Read {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The text is not a JSON object.
    #[error("cannot parse ACLs: {0}")]
    Json(serde_json::Error),
    /// The action is unknown.
    #[error("unknown ACL action '{0}'")]
    Unknown(String),
    /// An entry is invalid.
    #[error("invalid ACL entry {number} of '{action}': {fault}")]
    Entry {
        /// The action whose list contains the entry.
        action: &'static str,
        /// The entry's position, from 1.
        number: usize,
        /// The cause.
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

    /// Returns a copy that denies every request that matches no entry.
    #[must_use]
    pub fn denying_by_default(&self) -> Self {
        let mut lists: Map<String, Value> = serde_json::from_str(&self.text).unwrap_or_default();
        lists.insert("permissive".into(), false.into());
        Self { permissive: false, text: Value::Object(lists).to_string(), ..self.clone() }
    }

    /// Returns whether `principal` may perform `action` on `object`. A missing principal or object matches only `ANY`
    /// and `NONE` entries.
    pub fn allow(&self, action: Action, principal: Option<&str>, object: Option<&str>) -> bool {
        let entries = self.entries.get(&action).map_or(&[][..], Vec::as_slice);
        let covering =
            entries.iter().find(|it| it.principals.covers(principal) && it.objects.covers(object));
        covering.map_or(self.permissive, |it| {
            it.principals.r#type != Kind::None && it.objects.r#type != Kind::None
        })
    }

    /// Returns whether `principal` may perform `action` on every individual object.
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

    /// Returns whether `principal` may perform `action` on at least one object.
    pub fn allow_any(&self, action: Action, principal: Option<&str>) -> bool {
        let entries = self.entries.get(&action).into_iter().flatten();
        for entry in entries.filter(|entry| entry.principals.covers(principal)) {
            let allows =
                entry.principals.r#type != Kind::None && entry.objects.r#type != Kind::None;
            if allows || entry.objects.r#type != Kind::Some {
                return allows;
            }
        }
        self.permissive
    }

    /// Returns whether `principal` may give a service or job this priority. Only positive ones are restricted.
    pub fn allow_priority(&self, principal: Option<&str>, priority: i32) -> bool {
        let contains =
            |text: &String| priority_range(text).is_some_and(|it| it.contains(&priority));
        let covering = self.priorities.iter().find(|Entry { principals, objects }| {
            principals.covers(principal)
                && (objects.r#type != Kind::Some || objects.values.iter().any(contains))
        });
        priority <= 0
            || covering.map_or(self.permissive, |it| {
                it.principals.r#type != Kind::None && it.objects.r#type != Kind::None
            })
    }

    /// Lists the obsolete fields that these ACLs set without effect, as `action.field`.
    pub fn obsolete_fields(&self) -> Vec<String> {
        let lists: Value = serde_json::from_str(&self.text).unwrap_or_default();
        let is_set = |(action, field): &&(&str, &str)| {
            let entries = repeated::<_, Value>(&lists[action]).unwrap_or_default();
            entries.iter().any(|entry| entry.get(field).is_some())
        };
        OBSOLETE_FIELDS
            .iter()
            .filter(is_set)
            .map(|(action, field)| format!("{action}.{field}"))
            .collect()
    }

    fn read(text: &str) -> Result<Self, AclsError> {
        serde_json::from_str::<UniqueKeys>(text).map_err(AclsError::Json)?;
        let mut lists: Map<String, Value> = serde_json::from_str(text).map_err(AclsError::Json)?;
        let permissive = lists.remove("permissive").map(boolean).transpose();
        let permissive = permissive.map_err(AclsError::Json)?.unwrap_or(true);
        let priorities = read_priorities(lists.remove(USE_PRIORITIES).unwrap_or_default())?;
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
        Ok(Self { entries, priorities, permissive, text: text.to_owned(), path: None })
    }
}

impl Entry {
    fn read(action: Action, mut entry: Map<String, Value>) -> Result<Self, String> {
        let mut take = |name: &str| {
            let entity = entry.remove(name).ok_or_else(|| format!("missing field '{name}'"))?;
            Entity::deserialize(entity).map_err(|error| format!("'{name}': {error}"))
        };
        let read = Self { principals: take("principals")?, objects: take(action.objects())? };
        if action.is_all_or_nothing() && read.objects.r#type == Kind::Some {
            return Err(format!("'{}' must be ANY or NONE", action.objects()));
        }
        let is_unsupported = |path: &&String| !ENDPOINTS.contains(&path.as_str());
        if let Some(path) = read.objects.values.iter().find(is_unsupported)
            && action == Action::GetEndpoints
        {
            return Err(format!(
                "unsupported path '{path}'; expected one of {}",
                ENDPOINTS.join(", ")
            ));
        }
        for (_, field) in OBSOLETE_FIELDS.iter().filter(|(name, _)| *name == action.name()) {
            if entry.remove(*field).is_some_and(|entity| entity["type"] != "ANY") {
                return Err(format!(
                    "'{field}' is obsolete and cannot be enforced; set it to ANY or remove it"
                ));
            }
        }
        match entry.keys().next() {
            Some(other) => Err(format!("unknown field '{other}'")),
            None => Ok(read),
        }
    }
}

impl Entity {
    /// Returns whether the entity matches `name`. `None` matches only `ANY` and `NONE`.
    fn covers(&self, name: Option<&str>) -> bool {
        let matches = |value: &String| name.is_some_and(|name| is_within(name, value));
        self.r#type != Kind::Some || self.values.iter().any(matches)
    }
}

fn read_priorities(list: Value) -> Result<Vec<Entry>, AclsError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Given {
        principals: Entity,
        priorities: Entity,
    }
    let read = |entry: Value| {
        let Given { principals, priorities } =
            Given::deserialize(entry).map_err(|it| it.to_string())?;
        match priorities.values.iter().find(|it| priority_range(it).is_none()) {
            Some(text) => Err(format!("'{text}' is not a priority or a range such as 1..100")),
            None => Ok(Entry { principals, objects: priorities }),
        }
    };
    let entries = repeated::<_, Value>(list).map_err(AclsError::Json)?.into_iter().zip(1..);
    let located = |(entry, number)| {
        read(entry).map_err(|fault| AclsError::Entry { action: USE_PRIORITIES, number, fault })
    };
    entries.map(located).collect()
}

/// Parses `7` or the inclusive range `1..100`.
fn priority_range(text: &str) -> Option<RangeInclusive<i32>> {
    let (low, high) = text.split_once("..").unwrap_or((text, text));
    Some(low.parse().ok()?..=high.parse().ok()?).filter(|it| !it.is_empty())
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

/// Matches a name against an ACL value. `a/%` matches all descendants of the role `a`.
fn is_within(one: &str, value: &str) -> bool {
    let parent = value.strip_suffix('%').filter(|parent| parent.ends_with('/'));
    one == value || parent.is_some_and(|parent| one.len() > parent.len() && one.starts_with(parent))
}

impl FromStr for Acls {
    type Err = AclsError;

    /// Parses inline JSON, or the file at a path or `file://` URL.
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

    /// Checks requests of the form `principal role`, where `-` means absent.
    fn check(text: &str, allowed: &[&str], denied: &[&str]) {
        let acls: Acls = text.parse().expect("valid ACLs");
        let named = |part: &str| (part != "-").then(|| part.to_owned());
        for (requests, expected) in [(allowed, true), (denied, false)] {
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

    #[test]
    fn a_duplicate_key_cannot_drop_a_rule() {
        let rule = |kind| {
            format!(
                r#""view_flags":[{{"principals":{{"type":"ANY"}},"flags":{{"type":"{kind}"}}}}]"#
            )
        };
        let error = format!("{{{},{}}}", rule("NONE"), rule("ANY"))
            .parse::<Acls>()
            .expect_err("conflicting");
        assert!(error.to_string().contains("duplicate key 'view_flags'"), "{error}");
        format!("{{{0},{0}}}", rule("NONE")).parse::<Acls>().expect("an identical repetition");
    }

    #[test]
    fn obsolete_fields_are_accepted_if_they_restrict_nothing() {
        let acls = |kind| {
            let any = r#""principals":{"type":"ANY"},"roles":{"type":"ANY"}"#;
            format!(
                r#"{{"create_volumes":[{{{any},"volume_types":{{"type":"{kind}"}}}}],
                "reserve_resources":{{{any},"resources":{{"type":"ANY"}}}}}}"#
            )
            .parse::<Acls>()
        };
        let expected = ["create_volumes.volume_types", "reserve_resources.resources"];
        assert_eq!(acls("ANY").expect("accepted").obsolete_fields(), expected);
        acls("NONE").expect_err("a restriction");
    }

    /// Uses the examples in Mesos's `docs/authorization.md`.
    #[test]
    fn the_first_matching_entry_decides() {
        let (foo, none) = (r#""values":["foo"]"#, r#""type":"NONE""#);
        let analytics = r#""values":["analytics"]"#;
        let only_foo = format!(
            r#"{{"register_frameworks":[{},{}]}}"#,
            entry(foo, analytics),
            entry(none, analytics)
        );
        check(&only_foo, &["foo analytics", "foo ads", "bar ads", "- ads"], &["bar analytics"]);
        let foo_only_there = format!(
            r#"{{"register_frameworks":[{},{}]}}"#,
            entry(foo, analytics),
            entry(foo, none)
        );
        check(&foo_only_there, &["foo analytics", "bar analytics"], &["foo ads", "foo -"]);
        let strict =
            format!(r#"{{"permissive":false,"register_frameworks":[{}]}}"#, entry(foo, analytics));
        check(&strict, &["foo analytics"], &["foo ads", "bar analytics", "- analytics", "foo -"]);
        let all = r#""type":"ANY""#;
        let reversed =
            format!(r#"{{"register_frameworks":[{},{}]}}"#, entry(none, all), entry(foo, all));
        check(&reversed, &[], &["foo analytics", "- -"]);
        check("{}", &["foo analytics", "- -"], &[]);
    }

    #[test]
    fn a_denial_for_one_object_fails_allow_all() {
        let (foo, none) = (r#""values":["foo"]"#, r#""type":"NONE""#);
        let (all, one) = (r#""type":"ANY""#, r#""values":["a"]"#);
        let check = |entries: &[String], expected: [bool; 2]| {
            let text = format!(r#"{{"register_frameworks":[{}]}}"#, entries.join(","));
            let acls: Acls = text.parse().expect("valid ACLs");
            let allowed = |principal| acls.allow_all(Action::RegisterFrameworks, Some(principal));
            assert_eq!(["foo", "bar"].map(allowed), expected, "{text}");
        };
        check(&[], [true, true]);
        check(&[entry(none, one)], [false, false]);
        check(&[entry(foo, all), entry(none, one)], [true, false]);
        check(&[entry(foo, one), entry(none, one)], [false, false]);
        check(&[entry(foo, none)], [false, true]);
        check(&[entry(foo, one)], [true, true]);
    }

    #[test]
    fn a_percent_suffix_matches_descendant_roles() {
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

    fn check_error(text: &str, fault: &str) {
        let error = text.parse::<Acls>().expect_err(text).to_string();
        assert!(error.contains(fault), "{text}: {error}");
    }

    #[test]
    fn invalid_acls_are_rejected() {
        check_error("", "cannot read ACL file ");
        check_error("[]", "cannot parse");
        check_error(r#"{"permissive":"no"}"#, "cannot parse");
        check_error(r#"{"run_task":[]}"#, "unknown ACL action 'run_task'");
        check_error(r#"{"run_tasks":[{}]}"#, "entry 1 of 'run_tasks'");
        let users = r#"{"run_tasks":[{"principals":{"type":"ANY"}}]}"#;
        check_error(users, "missing field 'users'");
        let kind = r#"{"run_tasks":[{"principals":{"type":"admin"},"users":{"type":"ANY"}}]}"#;
        check_error(kind, "unknown variant `admin`");
        let more = r#"{"run_tasks":[{"principals":{},"users":{},"roles":{}}]}"#;
        check_error(more, "unknown field 'roles'");
        let path = r#"{"get_endpoints":[{"principals":{},"paths":{"values":["/state"]}}]}"#;
        check_error(path, "unsupported path '/state'; expected one of /containers");
        let one = r#"{"drain_agents":[{"principals":{},"agents":{"values":["S0"]}}]}"#;
        check_error(one, "'agents' must be ANY or NONE");
        check_error("/no/such/file", "cannot read ACL file /no/such/file");
        check_error("file:///no/such/file", "cannot read");
    }
}
