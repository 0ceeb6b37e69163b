//! "Did you mean" suggestions for unknown names.

use std::collections::BTreeMap;
use std::fmt;

use crate::facts::{Fact, Facts};
use crate::filter::Field;
use crate::item::Kind;

/// How many are offered.
const OFFERED: usize = 3;
/// How alike a name has to be, between 0 and 1. `S7` and `S0` are two thirds.
const ALIKE: f64 = 0.66;

/// Something that is asked for by a name that nothing has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Unknown {
    /// What it would be, such as `task`.
    pub what: &'static str,
    /// What was asked for.
    pub name: String,
    /// Where it is not, such as `at index 7`.
    pub place: String,
    /// Names that are there and look like it, the likest first.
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
    /// Something that is asked for and is not among `rows`, in which the cluster's ids begin with `cluster`.
    pub fn among(
        rows: &BTreeMap<Kind, Vec<Facts>>,
        cluster: &str,
        (field, name): (Field, &str),
        place: String,
    ) -> Self {
        let rows: Vec<_> =
            rows.values().flatten().map(|row| row.clone().shortened(cluster)).collect();
        let mut alike = near_ids(name, rows.iter().flat_map(|row| field.named(row)), cluster);
        if field == Field::Agent && alike.is_empty() {
            let text = |row: &Facts, name| row.get(name).map(Fact::to_string).unwrap_or_default();
            let hosts = rows.iter().filter(|row| row.get("hostname").is_some());
            let hosts: BTreeMap<_, _> =
                hosts.map(|row| (text(row, "hostname"), text(row, "agent_id"))).collect();
            let named = near(name, hosts.keys().map(String::as_str));
            alike = named.iter().map(|host| format!("{} ({host})", hosts[host])).collect();
        }
        Self { what: field.name(), name: name.into(), place, near: alike }
    }
}

/// An id without the cluster's in front, which may be left out wherever ids are asked for.
pub(crate) fn short<'a>(id: &'a str, cluster: &str) -> &'a str {
    id.strip_prefix(cluster).and_then(|rest| rest.strip_prefix('-')).unwrap_or(id)
}

/// Those of `ids` that look like `asked`, as [`near`] has them: the cluster's own id says nothing.
pub fn near_ids<'a>(
    asked: &str,
    ids: impl IntoIterator<Item = &'a str>,
    cluster: &str,
) -> Vec<String> {
    near(short(asked, cluster), ids.into_iter().map(|id| short(id, cluster)))
}

/// Those of `names` that look like `asked`, the likest first: a part of it, or a slip of the hand.
pub fn near<'a>(asked: &str, names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let asked = asked.to_lowercase();
    let likeness = |name: &str| {
        let name = name.to_lowercase();
        // long ids are often asked for by how they begin
        let begin = name.get(..asked.len()).unwrap_or(&name);
        let alike = |name| strsim::jaro_winkler(&asked, name);
        if name.contains(&asked) { 1.0 } else { alike(begin).max(alike(&name)) }
    };
    let mut alike: Vec<(f64, &str)> = Vec::new();
    for name in names.into_iter().filter(|_| !asked.is_empty()) {
        let found = likeness(name);
        let place = alike.partition_point(|(other, _)| *other >= found);
        let is_new = || alike.iter().all(|(_, known)| *known != name);
        if found >= ALIKE && place < OFFERED && is_new() {
            alike.insert(place, (found, name));
            alike.truncate(OFFERED);
        }
    }
    alike.into_iter().map(|(_, name)| name.to_owned()).collect()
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
    fn what_was_meant_is_offered() {
        check("bacth", "unknown task 'bacth' at index 7; did you mean batch?");
        check("eb-4", "unknown task 'eb-4' at index 7; did you mean web-4, web-1 or web-2?");
        check("bacth-0", "unknown task 'bacth-0' at index 7; did you mean batch?");
        check("qqq", "unknown task 'qqq' at index 7");
        check("", "unknown task '' at index 7");
    }

    #[test]
    fn ids_are_alike_without_the_cluster_in_front() {
        let ids = ["d5d542d5-S0", "d5d542d5-S1", "d5d542d5-S123"];
        assert_eq!(near_ids("S7", ids, "d5d542d5")[..2], ["S0", "S1"]);
        assert_eq!(near_ids("d5d542d5-S12", ids, "d5d542d5")[0], "S123");
        assert_eq!(near("DRAINED", ["drained"]), ["drained"]);
    }
}
