//! Records which workloads have looked up the names of which services, so that `mesolith why` knows undeclared dependencies.
//!
//! The helper appends lines of a time, a workload and a service, and the agent reads them. A lost line only hides a dependency.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::DIRECTORY;

const FILE: &str = "lookups";
/// A file with twice this many lines is rewritten with the latest pairs. Age removes none, because connections can last for months.
const PAIRS_MAX: usize = 5000;
/// A pair is recorded again after this time.
const REFRESH_MS: u64 = 3_600_000;

type Pairs = BTreeMap<(String, String), u64>;

/// Returns the latest time of each pair, and the number of lines.
fn load(path: &Path) -> (Pairs, usize) {
    let text = fs::read_to_string(path).unwrap_or_default();
    let parse = |line: &str| match line.strip_suffix('\n')?.split(' ').collect::<Vec<_>>()[..] {
        [time, client, service] => {
            Some(((client.to_owned(), service.to_owned()), time.parse().ok()?))
        }
        _ => None,
    };
    (text.split_inclusive('\n').filter_map(parse).collect(), text.lines().count())
}

/// Lists the time, the client and the service of each pair on the host of the agent with this work directory.
pub fn read(work_dir: &Path) -> Vec<(u64, String, String)> {
    let (pairs, _) = load(&work_dir.join(DIRECTORY).join(FILE));
    pairs.into_iter().map(|((client, service), time)| (time, client, service)).collect()
}

/// The only writer of the file.
#[derive(Debug)]
pub(super) struct Lookups {
    path: PathBuf,
    /// The result of [`load`], from the first lookup on.
    known: Option<(Pairs, usize)>,
}

impl Lookups {
    pub(super) fn new(work_dir: &Path) -> Self {
        Self { path: work_dir.join(DIRECTORY).join(FILE), known: None }
    }

    /// Notes a lookup. A failed write is not repeated before the pair's next refresh.
    pub(super) fn note(&mut self, client: &str, service: &str, now: u64) -> io::Result<()> {
        let (pairs, lines) = self.known.get_or_insert_with(|| load(&self.path));
        let pair = (client.to_owned(), service.to_owned());
        if pairs.get(&pair).is_some_and(|time| time.abs_diff(now) < REFRESH_MS) {
            return Ok(());
        }
        pairs.insert(pair, now);
        *lines += 1;
        if *lines < 2 * PAIRS_MAX {
            let mut file = File::options().append(true).create(true).open(&self.path)?;
            return file.write_all(format!("{now} {client} {service}\n").as_bytes());
        }
        let mut latest: Vec<_> = std::mem::take(pairs).into_iter().collect();
        latest.sort_by_key(|(_, time)| std::cmp::Reverse(*time));
        pairs.extend(latest.into_iter().take(PAIRS_MAX));
        *lines = pairs.len();
        let mut text = String::new();
        for ((client, service), time) in &*pairs {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{time} {client} {service}");
        }
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, text)?;
        fs::rename(temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_outlasts_its_writer_and_keeps_the_latest_pairs() -> io::Result<()> {
        let work_dir = tempfile::tempdir()?;
        fs::create_dir(work_dir.path().join(DIRECTORY))?;
        for now in [1, 2] {
            Lookups::new(work_dir.path()).note("/shop/web", "/shop/db", now)?;
        }
        assert_eq!(read(work_dir.path()), [(1, "/shop/web".into(), "/shop/db".into())]);
        let mut lookups = Lookups::new(work_dir.path());
        for number in 2..=2 * PAIRS_MAX as u64 {
            lookups.note(&format!("job-{number}"), "/shop/db", number)?;
        }
        let times: Vec<u64> = read(work_dir.path()).into_iter().map(|(time, ..)| time).collect();
        assert_eq!((times.len(), times.iter().min()), (PAIRS_MAX, Some(&(PAIRS_MAX as u64 + 1))));
        Ok(())
    }
}
