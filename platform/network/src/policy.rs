//! Decides which workloads may connect to each other.

use crate::model::Workload;

const DEFAULT_SEGMENT: &str = "default";

/// Why a workload may not connect to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// They are in different namespaces, or only one is in a namespace.
    Namespace,
    /// They are in one group, and share no segment.
    Segment,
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
    } else {
        Ok(())
    }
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
