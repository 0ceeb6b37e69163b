//! Compares the journals of several masters. Each entry's hash covers all earlier entries, so a
//! binary search finds the point of divergence.

use std::fmt;

use history::journal::{Journal, JournalError};
use history::log::log;
use journal::{Entry, Hash};
use serde::Serialize;

/// The result of comparing several journals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// The bounds of each journal, in argument order.
    pub journals: Vec<JournalBounds>,
    /// The first and last entry that all journals contain, if any.
    pub shared: Option<(u64, u64)>,
    /// The first entry that differs between the journals.
    pub parting: Option<Divergence>,
}

/// The bounds of one journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JournalBounds {
    /// The journal's directory.
    pub dir: String,
    /// The cluster id, which is empty until one is assigned.
    pub cluster_id: String,
    /// The first retained entry.
    pub first: u64,
    /// The last entry.
    pub last: Option<u64>,
    /// The last entry known to be committed.
    pub committed: Option<u64>,
}

/// The point at which journals diverge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Divergence {
    /// The first differing entry.
    pub index: u64,
    /// Whether they may have diverged earlier, in entries that not every journal retains.
    pub or_earlier: bool,
    /// The distinct versions of that entry.
    pub sides: Vec<Side>,
}

/// One version of a differing entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Side {
    /// The journals that contain this version.
    pub dirs: Vec<String>,
    /// The chain hash up to the entry.
    pub hash: String,
    /// The entry's events, one line each.
    pub lines: Vec<String>,
}

/// Compares journals by their stored hashes, which `verify` checks, and so reads few entries.
///
/// # Errors
/// Fails if a required entry cannot be read.
pub fn compare(journals: &[Journal]) -> Result<Comparison, JournalError> {
    let bounds: Vec<_> = journals.iter().map(|journal| journal.reader.bounds()).collect();
    let to_bounds = |(journal, bounds): (&Journal, &::journal::Bounds)| JournalBounds {
        dir: journal.dir().display().to_string(),
        cluster_id: journal.cluster_id(),
        first: bounds.first,
        last: bounds.last,
        committed: bounds.committed,
    };
    let first = bounds.iter().map(|bounds| bounds.first);
    let first =
        first.chain(journals.iter().flat_map(Journal::gaps).map(|(_, last)| last + 1)).max();
    let last = bounds.iter().map(|bounds| bounds.last).min().flatten();
    let shared = first.zip(last).filter(|(first, last)| first <= last);
    let parting = match shared {
        Some((first, last)) => parting(journals, first, last)?,
        None => None,
    };
    Ok(Comparison {
        journals: journals.iter().zip(&bounds).map(to_bounds).collect(),
        shared,
        parting,
    })
}

/// Finds the first differing entry. All later hashes differ too.
fn parting(
    journals: &[Journal],
    first: u64,
    last: u64,
) -> Result<Option<Divergence>, JournalError> {
    if is_same(journals, last)? {
        return Ok(None);
    }
    let (mut same_before, mut differs) = (first, last);
    while same_before < differs {
        let middle = same_before + (differs - same_before) / 2;
        if is_same(journals, middle)? {
            same_before = middle + 1;
        } else {
            differs = middle;
        }
    }
    let mut sides: Vec<Side> = Vec::new();
    for journal in journals {
        let (dir, hash) =
            (journal.dir().display().to_string(), hash(journal, differs)?.to_string());
        if let Some(side) = sides.iter_mut().find(|side| side.hash == hash) {
            side.dirs.push(dir);
            continue;
        }
        let lines = log(journal, differs..=differs)?.map(|line| line.map(|line| line.to_string()));
        sides.push(Side { dirs: vec![dir], hash, lines: lines.collect::<Result<_, _>>()? });
    }
    Ok(Some(Divergence { index: differs, or_earlier: differs == first && first > 0, sides }))
}

fn is_same(journals: &[Journal], index: u64) -> Result<bool, JournalError> {
    let hashes = journals.iter().map(|journal| hash(journal, index));
    let hashes: Vec<_> = hashes.collect::<Result<_, _>>()?;
    Ok(hashes.windows(2).all(|pair| pair[0] == pair[1]))
}

/// Returns the chain hash up to a retained entry.
fn hash(journal: &Journal, index: u64) -> Result<Hash, JournalError> {
    let entry: Option<Entry> = journal.reader.entries(index..=index).next().transpose()?;
    Ok(entry.map_or_default(|entry| entry.hash))
}

impl Comparison {
    fn has_one_cluster(&self) -> bool {
        self.journals.windows(2).all(|pair| pair[0].cluster_id == pair[1].cluster_id)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.shared, &self.parting) {
            _ if !self.has_one_cluster() => {
                f.write_str("the journals belong to different clusters")?;
            }
            (None, _) => f.write_str("the journals have no entry in common")?,
            (Some((first, last)), None) => write!(f, "same history from {first} to {last}")?,
            (_, Some(parting)) => write!(f, "{parting}")?,
        }
        for JournalBounds { dir, cluster_id, first, last, committed } in &self.journals {
            let number = |it: &Option<u64>| it.map_or("nothing".into(), |it| it.to_string());
            let (last, committed) = (number(last), number(committed));
            write!(f, "\n  {dir}: {first} to {last}, known to be committed up to {committed}")?;
            if !self.has_one_cluster() {
                write!(f, ", cluster {cluster_id}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let earlier = if self.or_earlier {
            " or earlier (older entries are not available in every journal)"
        } else {
            ""
        };
        write!(f, "the journals diverge at entry {}{earlier}", self.index)?;
        for Side { dirs, lines, .. } in &self.sides {
            write!(f, "\n{} has", dirs.join(", "))?;
            lines.iter().try_for_each(|line| write!(f, "\n{line}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::testing::{Step, story, written};

    /// Compares journals whose batches are slightly delayed from the given position on.
    fn check(altered: &[Option<usize>], parts: bool) {
        let dirs: Vec<_> = altered
            .iter()
            .map(|altered| {
                let mut batches = story();
                for batch in
                    altered.iter().flat_map(|from| *from..batches.len()).collect::<Vec<_>>()
                {
                    batches[batch].at.0 += 1;
                }
                written(batches.into_iter().map(Step::Batch).collect())
            })
            .collect();
        let journals: Vec<_> =
            dirs.iter().map(|dir| Journal::open(dir.path()).expect("a journal")).collect();
        let found = compare(&journals).expect("readable").parting.map(|parting| parting.index);
        let log = |journal| log(journal, 0..=u64::MAX).expect("readable").map(Result::unwrap);
        let first = log(&journals[0]).collect::<Vec<_>>();
        let expected = journals.iter().skip(1).filter_map(|journal| {
            let parts = first.iter().zip(log(journal)).find(|(a, b)| **a != *b);
            parts.map(|(line, _)| line.index)
        });
        let expected = expected.min();
        assert_eq!(found, expected);
        assert_eq!(found.is_some(), parts);
    }

    #[test]
    fn journals_of_different_clusters_are_reported() {
        let to_bounds = |cluster_id: &str| JournalBounds {
            dir: "d".into(),
            cluster_id: cluster_id.into(),
            first: 0,
            last: Some(1),
            committed: Some(1),
        };
        let check = |others: &str, expected: &str| {
            let journals = vec![to_bounds("a"), to_bounds(others)];
            let text = Comparison { journals, shared: Some((0, 1)), parting: None }.to_string();
            assert_eq!(text.lines().next(), Some(expected));
        };
        check("a", "same history from 0 to 1");
        check("b", "the journals belong to different clusters");
    }

    #[test]
    fn first_differing_entry_is_found() {
        check(&[None, None], false);
        for altered in 0..story().len() {
            check(&[None, Some(altered)], true);
        }
        check(&[None, None, Some(3)], true);
        check(&[Some(2), None, Some(3)], true);
    }
}
