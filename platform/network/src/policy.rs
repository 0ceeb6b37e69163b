//! Decides which workloads may connect to each other.

use std::collections::BTreeSet;

use crate::model::{Boundary, Workload};

const DEFAULT_SEGMENT: &str = "default";

/// Why a workload may not connect to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// They are in different namespaces, or only one is in a namespace.
    Namespace,
    /// They are in one group, and share no segment.
    Segment,
    /// They are in different groups that share no network, and one of them is closed.
    Group(Boundary),
}

/// What the policy reads of a target. It treats the workloads of one zone alike.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone<'a> {
    namespace: Option<&'a str>,
    group: Option<&'a str>,
    segments: &'a [String],
    allow: &'a [String],
    boundary: Option<Boundary>,
    shared: &'a [String],
}

/// Returns the function that assigns targets to as few zones as these clients need.
pub fn zones<'a>(clients: impl Iterator<Item = &'a Workload>) -> impl Fn(&'a Workload) -> Zone<'a> {
    let depends_on_group =
        |workload: &Workload| !workload.segments.is_empty() || workload.boundary.is_some();
    let groups: BTreeSet<&str> =
        clients.filter(|client| depends_on_group(client)).map(Workload::group).collect();
    move |target| Zone {
        namespace: target.namespace.as_deref(),
        group: Some(target.group())
            .filter(|group| depends_on_group(target) || groups.contains(group)),
        segments: &target.segments,
        allow: &target.allow,
        boundary: target.boundary,
        shared: &target.shared,
    }
}

/// Checks whether `from` may open connections to `to`.
pub fn check(from: &Workload, to: &Workload) -> Result<(), Denial> {
    let covers = |path: &String| {
        let rest = from.path.strip_prefix(path.trim_end_matches('/'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if to.allow.iter().any(covers) {
        Ok(())
    } else if from.namespace != to.namespace {
        Err(Denial::Namespace)
    } else if from.group() == to.group()
        && !segments(from).any(|own| segments(to).any(|it| it == own))
    {
        Err(Denial::Segment)
    } else if let Some(boundary) =
        from.boundary.filter(|own| *own == Boundary::Isolated).or(to.boundary)
        && from.group() != to.group()
        && !has_joined(from, to)
        && !has_joined(to, from)
    {
        Err(Denial::Group(boundary))
    } else {
        Ok(())
    }
}

/// Returns whether a workload shares a network of another. Docker names a project's own networks `PROJECT_NAME`.
fn has_joined(workload: &Workload, other: &Workload) -> bool {
    workload.shared.iter().any(|name| {
        // An id has two hyphens for each underscore.
        let project = other.group().rsplit('/').next().unwrap_or_default().replace("--", "_");
        let segment = name.strip_prefix(&project).and_then(|rest| rest.strip_prefix('_'));
        other.shared.contains(name)
            || other.segments.iter().any(|own| Some(own.as_str()) == segment)
    })
}

/// Iterates over the segments of a workload. There is at least one.
pub fn segments(of: &Workload) -> impl Iterator<Item = &str> {
    of.segments.iter().map(String::as_str).chain(of.segments.is_empty().then_some(DEFAULT_SEGMENT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{texts, workload};

    #[test]
    fn namespaces_are_isolated_unless_the_target_allows_the_client() {
        let web = workload("/shop/web", Some("shop"));
        assert_eq!(check(&web, &workload("/shop/data/db", Some("shop"))), Ok(()));
        assert_eq!(check(&web, &workload("/db", None)), Err(Denial::Namespace));
        assert_eq!(check(&workload("/db", None), &web), Err(Denial::Namespace));
        for (allowed, is_open) in [
            ("/", true),
            ("/shop", true),
            ("/shop/web", true),
            ("/sho", false),
            ("/shop/web/a", false),
        ] {
            let api = Workload { allow: texts(&[allowed]), ..workload("/pay/api", Some("pay")) };
            assert_eq!(check(&web, &api).is_ok(), is_open, "{allowed}");
            assert_eq!(check(&api, &web), Err(Denial::Namespace));
        }
    }

    /// Lists every combination of a group, networks and a boundary, each with the names of its networks under Docker.
    fn combinations() -> Vec<(Workload, BTreeSet<String>)> {
        let mut all = Vec::new();
        for (path, project) in [("/team/a/x", "a"), ("/team/b--c/x", "b_c"), ("/team/d/x", "d")] {
            for own in [&[][..], &["default"], &["back"], &["back", "default"]] {
                for shared in [&[][..], &["proxy"], &["b_c_back"]] {
                    for boundary in [None, Some(Boundary::Private), Some(Boundary::Isolated)] {
                        let names = own
                            .iter()
                            .map(|key| format!("{project}_{key}"))
                            .chain(texts(shared))
                            .collect();
                        let (segments, shared) = (texts(own), texts(shared));
                        all.push((
                            Workload { segments, boundary, shared, ..workload(path, Some("team")) },
                            names,
                        ));
                    }
                }
            }
        }
        all
    }

    #[test]
    fn closed_groups_connect_only_over_a_common_network() {
        let all = combinations();
        for (from, own) in &all {
            for (to, others) in all.iter().filter(|(to, _)| to.path != from.path) {
                let is_open = to.boundary.is_none() && from.boundary != Some(Boundary::Isolated);
                assert_eq!(
                    check(from, to).is_ok(),
                    is_open || !own.is_disjoint(others),
                    "{from:?} {to:?}"
                );
                assert_eq!(
                    check(from, &Workload { allow: texts(&[from.group()]), ..to.clone() }),
                    Ok(())
                );
                assert_eq!(
                    check(from, &Workload { namespace: None, ..to.clone() }),
                    Err(Denial::Namespace)
                );
            }
        }
    }

    #[test]
    fn a_zone_has_one_verdict_for_each_client() {
        let all = combinations();
        for (client, _) in &all {
            let (zone_of, mut verdicts) =
                (zones([client].into_iter()), std::collections::BTreeMap::new());
            for (target, _) in &all {
                let verdict = check(client, target);
                assert_eq!(
                    *verdicts.entry(zone_of(target)).or_insert(verdict),
                    verdict,
                    "{client:?} {target:?}"
                );
            }
        }
    }

    #[test]
    fn segments_isolate_only_within_a_group() {
        let of = |path, names: &[&str]| Workload { segments: texts(names), ..workload(path, None) };
        let db = of("/a/db", &["back"]);
        assert_eq!(check(&of("/a/api", &["front", "back"]), &db), Ok(()));
        assert_eq!(check(&of("/a/web", &[]), &db), Err(Denial::Segment));
        assert_eq!(check(&of("/a/web", &[]), &of("/a/api", &["default"])), Ok(()));
        assert_eq!(check(&of("/b/web", &[]), &db), Ok(()));
    }
}
