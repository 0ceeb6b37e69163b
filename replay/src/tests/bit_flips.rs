//! Flips bits in each journal file: `verify` must name the file or entry, or the content must be
//! unaffected.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use history::journal::{Journal, JournalError};
use history::log::log;
use history::testing::{Step, Tape, written_with};
use statemachine::testing::World;

use crate::verify::{VerifyError, verify};

/// The number of offsets tried in each file.
const OFFSETS: usize = 60;

/// Writes a journal with a snapshot, segments and a tail.
fn journal() -> tempfile::TempDir {
    let mut tape = Tape::new();
    for _ in 0..40 {
        tape.step("RegisterAgent", |world: &mut World| world.agent("cpus:4;mem:512"));
    }
    let mut steps: Vec<_> = tape.batches().into_iter().map(Step::Batch).collect();
    steps.insert(20, Step::Snapshot);
    written_with(steps, |config| config.segment_bytes = 2 << 10)
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path());
    // `clock` is only a hint for the master, which ignores a corrupt one.
    let mut files: Vec<_> = files.filter(|it| it.is_file() && name(it) != "clock").collect();
    files.sort();
    files
}

/// Verifies a journal and returns its log.
fn verified_log(dir: &Path) -> Result<Vec<String>, VerifyError> {
    let journal = Journal::open(dir)?;
    verify(&journal)?;
    let lines = log(&journal, 0..=u64::MAX)?.map(|line| line.map(|line| line.to_string()));
    Ok(lines.collect::<Result<_, JournalError>>()?)
}

fn chain(error: &VerifyError) -> String {
    let first: &dyn Error = error;
    let causes = std::iter::successors(Some(first), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[test]
fn flipped_bit_is_reported_or_harmless() {
    let dir = journal();
    let expected = verified_log(dir.path()).expect("an intact journal");
    let files = files(dir.path());
    let names = |start: &str| files.iter().filter(|it| name(it).starts_with(start)).count();
    assert!(names("history-") > 0 && names("snapshot-") > 0, "{files:?}");
    for path in &files {
        let original = fs::read(path).expect("readable");
        let mut found = 0;
        for offset in (0..original.len()).step_by((original.len() / OFFSETS).max(1)) {
            let mut bytes = original.clone();
            bytes[offset] ^= 1 << (offset % 8);
            fs::write(path, bytes).expect("written");
            match verified_log(dir.path()) {
                // redb has unused pages and a second header.
                Ok(verified_log) => {
                    assert!(
                        path.extension().is_some_and(|it| it == "redb"),
                        "{} at {offset}",
                        path.display()
                    );
                    assert_eq!(verified_log, expected, "{} at {offset}", path.display());
                }
                Err(error) => {
                    found += 1;
                    let message = chain(&error);
                    let is_named = message.contains(name(path)) || message.contains("entry ");
                    assert!(is_named, "{} at {offset}: {message}", path.display());
                }
            }
        }
        fs::write(path, &original).expect("written");
        assert!(found > 0 || original.is_empty(), "no flip in {} was detected", path.display());
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("UTF-8")
}
