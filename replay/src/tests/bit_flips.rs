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

/// How many places of each file are tried.
const PLACES: usize = 60;

/// A journal with a snapshot, closed segments and a tail.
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
    let mut files: Vec<_> = files.filter(|it| it.is_file()).collect();
    files.sort();
    files
}

/// What a journal says, if it is sound.
fn told(dir: &Path) -> Result<Vec<String>, VerifyError> {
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
fn a_flipped_bit_is_named_or_says_nothing() {
    let dir = journal();
    let expected = told(dir.path()).expect("a sound journal");
    let files = files(dir.path());
    let names = |start: &str| files.iter().filter(|it| name(it).starts_with(start)).count();
    assert!(names("history-") > 0 && names("snapshot-") > 0, "{files:?}");
    for path in &files {
        let whole = fs::read(path).expect("readable");
        let mut found = 0;
        for place in (0..whole.len()).step_by((whole.len() / PLACES).max(1)) {
            let mut bytes = whole.clone();
            bytes[place] ^= 1 << (place % 8);
            fs::write(path, bytes).expect("written");
            match told(dir.path()) {
                // redb has pages that it does not use, and the second of two headers
                Ok(told) => {
                    assert!(
                        path.extension().is_some_and(|it| it == "redb"),
                        "{} at {place}",
                        path.display()
                    );
                    assert_eq!(told, expected, "{} at {place}", path.display());
                }
                Err(error) => {
                    found += 1;
                    let said = chain(&error);
                    let is_named = said.contains(name(path)) || said.contains("entry ");
                    assert!(is_named, "{} at {place}: {said}", path.display());
                }
            }
        }
        fs::write(path, &whole).expect("written");
        assert!(found > 0 || whole.is_empty(), "nothing of {} matters", path.display());
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("UTF-8")
}
