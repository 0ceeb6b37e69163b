//! XFS project quota flags.

use std::fmt;
use std::ops::RangeInclusive;

use clap::Args;
use protocol::{size_text, value_text};
use serde::Serialize;

use crate::listing::{self, listed_as};

/// Quota settings of `disk/xfs`.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct XfsFlags {
    /// Range of XFS project ids reserved for `disk/xfs`
    #[arg(
        long,
        env = "MESOLITH_XFS_PROJECT_RANGE",
        default_value = "[5000-10000]",
        value_parser = parse
    )]
    pub xfs_project_range: ProjectIds,

    /// Kill containers that exceed their XFS quota instead of failing their writes
    #[arg(long, env = "MESOLITH_XFS_KILL_CONTAINERS")]
    pub xfs_kill_containers: bool,

    /// Space that a container can write beyond its quota before it is killed (--xfs-kill-containers)
    #[arg(
        long,
        env = "MESOLITH_XFS_QUOTA_HEADROOM",
        default_value = "10MB",
        value_parser = size_text::parse
    )]
    #[serde(serialize_with = "listing::size")]
    pub xfs_quota_headroom: u64,
}

/// A non-empty set of project ids. It excludes 0, which means no project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectIds(Vec<RangeInclusive<u32>>);

impl ProjectIds {
    pub fn contains(&self, id: u32) -> bool {
        self.0.iter().any(|range| range.contains(&id))
    }

    /// Returns the lowest id that is at least `id`.
    pub fn from(&self, id: u32) -> Option<u32> {
        let ranges = self.0.iter().filter(|range| *range.end() >= id);
        ranges.map(|range| id.max(*range.start())).min()
    }
}

/// Formats as `[5000-10000]`.
impl fmt::Display for ProjectIds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.0.iter().map(|range| format!("{}-{}", range.start(), range.end()));
        write!(formatter, "[{}]", ranges.collect::<Vec<_>>().join(","))
    }
}

listed_as!(ProjectIds => |ids| ids.to_string());

fn parse(text: &str) -> Result<ProjectIds, String> {
    let value = value_text::parse(text).map_err(|error| error.to_string())?;
    let ranges = value.ranges.ok_or("expected a range, such as [5000-10000]")?.range;
    let ids = ranges.into_iter().map(|range| {
        let (begin, end) = (u32::try_from(range.begin).ok()?, u32::try_from(range.end).ok()?);
        (0 < begin && begin <= end).then_some(begin..=end)
    });
    let ids = ids.collect::<Option<Vec<_>>>();
    ids.map(ProjectIds).ok_or_else(|| format!("project ids must be between 1 and {}", u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_ranges_are_parsed_and_validated() {
        let ids = parse("[20-30, 5-7]").expect("ranges");
        assert_eq!(ids.to_string(), "[20-30,5-7]");
        let check = |id, expected| assert_eq!(ids.from(id), expected, "{id}");
        check(0, Some(5));
        check(7, Some(7));
        check(8, Some(20));
        check(31, None);
        assert!(ids.contains(30) && !ids.contains(8));
        for text in ["5", "[]", "[0-7]", "[7-5]", "[1-4294967296]"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
