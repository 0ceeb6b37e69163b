//! "Did you mean" suggestions for unknown names.

use std::collections::BTreeMap;
use std::fmt;

use crate::facts::{Fact, Facts};
use crate::filter::Field;
use crate::kind::Kind;

/// Maximum number of suggestions.
const SUGGESTIONS_MAX: usize = 3;
/// Maximum number of ids listed for an ambiguous name.
const SHARED_IDS_MAX: usize = 10;
/// Minimum similarity, between 0 and 1. `S7` and `S0` score two thirds.
const SIMILARITY_MIN: f64 = 0.66;

/// The error for a name that matches nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Unknown {
    /// The kind of object, such as `task`.
    pub what: &'static str,
    /// The requested name.
    pub name: String,
    /// Where it was looked up, such as `at index 7`.
    pub place: String,
    /// Similar existing names, best first.
    pub near: Vec<String>,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, name, place, near } = self;
        write!(f, "unknown {what} '{name}' {place}")?;
        match near.split_last() {
            None => Ok(()),
            Some((last, [])) => write!(f, "; did you mean {last}?"),
            Some((last, others)) => write!(f, "; did you mean {} or {last}?", others.join(", ")),
        }
    }
}

impl Unknown {
    /// Builds the error for a name that is not in `rows`. `cluster` is the prefix of generated ids.
    pub fn among(
        rows: &BTreeMap<Kind, Vec<Facts>>,
        cluster: &str,
        (field, name): (Field, &str),
        place: String,
    ) -> Self {
        let kind = if field == Field::Task { Kind::Task } else { Kind::Framework };
        let names = rows.get(&kind).into_iter().flatten().filter_map(|row| row.get("name"));
        let names = names.flat_map(Fact::texts).map(String::as_str);
        let rows: Vec<_> =
            rows.values().flatten().map(|row| row.clone().shortened(cluster)).collect();
        let mut similar = near_ids(name, rows.iter().flat_map(|row| field.named(row)), cluster);
        if field == Field::Agent && similar.is_empty() {
            let text = |row: &Facts, name| row.get(name).map_or_default(Fact::to_string);
            let hosts = rows.iter().filter(|row| row.get("hostname").is_some());
            let hosts: BTreeMap<_, _> =
                hosts.map(|row| (text(row, "hostname"), text(row, "agent_id"))).collect();
            let matches = near(name, hosts.keys().map(String::as_str));
            similar = matches.iter().map(|host| format!("{} ({host})", hosts[host])).collect();
        }
        if matches!(field, Field::Framework | Field::Task) && similar.is_empty() {
            similar = near(name, names);
        }
        Self { what: field.name(), name: name.into(), place, near: similar }
    }

    /// Builds the error for a name that several objects share, where one id is required. `what` is such as `task id`.
    pub fn shared_name(
        what: &'static str,
        name: &str,
        ids: impl IntoIterator<Item = String>,
    ) -> Self {
        let mut near: Vec<_> = ids.into_iter().collect();
        let place = format!("(as a name it is ambiguous, with {} matches)", near.len());
        near.truncate(SHARED_IDS_MAX);
        Self { what, name: name.into(), place, near }
    }
}

/// Strips the cluster prefix, which is optional wherever an id is accepted.
pub fn short<'a>(id: &'a str, cluster: &str) -> &'a str {
    id.strip_prefix(cluster).and_then(|rest| rest.strip_prefix('-')).unwrap_or(id)
}

/// Like [`near`], but ignores the cluster prefix, which all ids share.
pub fn near_ids<'a>(
    asked: &str,
    ids: impl IntoIterator<Item = &'a str>,
    cluster: &str,
) -> Vec<String> {
    near(short(asked, cluster), ids.into_iter().map(|id| short(id, cluster)))
}

/// Returns the `names` that contain `asked` or resemble it, best first.
pub fn near<'a>(asked: &str, names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let asked = asked.to_lowercase();
    let similarity = |name: &str| {
        let name = name.to_lowercase();
        // Long ids are often abbreviated to a prefix.
        let begin = name.get(..asked.len()).unwrap_or(&name);
        let similar = |name| strsim::jaro_winkler(&asked, name);
        if name.contains(&asked) { 1.0 } else { similar(begin).max(similar(&name)) }
    };
    let mut similar: Vec<(f64, &str)> = Vec::new();
    for name in names.into_iter().filter(|_| !asked.is_empty()) {
        let found = similarity(name);
        let place = similar.partition_point(|(other, _)| *other >= found);
        let is_new = || similar.iter().all(|(_, known)| *known != name);
        if found >= SIMILARITY_MIN && place < SUGGESTIONS_MAX && is_new() {
            similar.insert(place, (found, name));
            similar.truncate(SUGGESTIONS_MAX);
        }
    }
    similar.into_iter().map(|(_, name)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(asked: &str, expected: &str) {
        let names = ["web-1", "web-2", "web-3", "web-4", "batch"];
        let near = near(asked, names);
        let (what, place) = ("task", "at index 7".to_owned());
        let unknown = Unknown { what, name: asked.into(), place, near };
        assert_eq!(unknown.to_string(), expected);
    }

    #[test]
    fn similar_names_are_suggested() {
        check("bacth", "unknown task 'bacth' at index 7; did you mean batch?");
        check("eb-4", "unknown task 'eb-4' at index 7; did you mean web-4, web-1 or web-2?");
        check("bacth-0", "unknown task 'bacth-0' at index 7; did you mean batch?");
        check("qqq", "unknown task 'qqq' at index 7");
        check("", "unknown task '' at index 7");
    }

    #[test]
    fn ids_are_compared_without_the_cluster_prefix() {
        let ids = ["d5d542d5-S0", "d5d542d5-S1", "d5d542d5-S123"];
        assert_eq!(near_ids("S7", ids, "d5d542d5")[..2], ["S0", "S1"]);
        assert_eq!(near_ids("d5d542d5-S12", ids, "d5d542d5")[0], "S123");
        assert_eq!(near("DRAINED", ["drained"]), ["drained"]);
    }
}
