//! A flipped bit in any file is detected or harmless.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use proptest::prelude::*;

use super::files::{count, numbers, small};
use crate::storage::store::{LogStore, TAIL};
use crate::testing::{Quorum, eventually};
use crate::types::error::OpenError;
use crate::types::fault::Fault;
use crate::types::gate::TermGate;
use crate::{Reader, RealDisk};

/// Returns the directory of a stopped journal with segments, a tail and a snapshot.
fn journal() -> &'static Path {
    static DIR: OnceLock<tempfile::TempDir> = OnceLock::new();
    let dir = DIR.get_or_init(|| {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let dir = tempfile::tempdir().expect("a temporary directory");
        runtime.block_on(async {
            let mut quorum = Quorum::form(1, small).await;
            quorum.commit(0..300).await;
            let files = quorum.dir(1).to_path_buf();
            eventually("segments", || (count(&files, "history-") > 2).then_some(())).await;
            quorum.stop(1).await;
            copy(&files, dir.path());
        });
        dir
    });
    dir.path()
}

fn copy(from: &Path, to: &Path) {
    for path in files(from) {
        let name = path.file_name().expect("a file");
        fs::copy(&path, to.join(name)).expect("copied");
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> =
        fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path()).collect();
    files.sort();
    files
}

fn open_log(dir: &Path) -> Result<LogStore, OpenError> {
    LogStore::open(dir, 0, &RealDisk, (Fault::default(), TermGate::new()), None, None)
}

/// The metadata is in one page, but unused pages may hold older versions of it.
#[test]
fn corrupt_metadata_is_detected_and_no_vote_is_lost() {
    let check = |prefix: &str, name: &str| {
        let dir = tempfile::tempdir().expect("a temporary directory");
        copy(journal(), dir.path());
        let path = crate::testing::files(dir.path(), prefix).remove(0);
        let whole = fs::read(&path).expect("readable");
        let found = whole.windows(name.len()).enumerate().filter(|(_, it)| *it == name.as_bytes());
        let is_found = |at: usize| {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            fs::write(&path, bytes).expect("written");
            let is_verified = Reader::open(dir.path()).is_ok_and(|it| it.verify().is_ok());
            assert!(
                prefix != TAIL || is_verified == open_log(dir.path()).is_ok(),
                "{name} at {at}"
            );
            !is_verified
        };
        assert!(found.map(|(at, _)| at).any(is_found), "{name}");
    };
    for name in ["vote", "committed", "closed", "member", "write"] {
        check(TAIL, name);
    }
    for name in ["base", "last", "closed_at_ms", "check"] {
        check("history-", name);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_flipped_bit_is_detected_or_harmless(file: prop::sample::Index, bit: prop::sample::Index) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        copy(journal(), dir.path());
        let files = files(dir.path());
        let path = file.get(&files);
        let mut bytes = fs::read(path).expect("readable");
        prop_assume!(!bytes.is_empty());
        let bit = bit.index(bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        fs::write(path, bytes).expect("written");
        let whole = Reader::open(dir.path()).ok().filter(|reader| reader.verify().is_ok());
        let is_tail_corrupt = whole.is_none() && path.ends_with(TAIL);
        if let Some(reader) = whole {
            let found = numbers(&reader);
            prop_assert_eq!(&found, &(0..found.len() as u64).collect::<Vec<_>>());
        }
        prop_assert!(!is_tail_corrupt || open_log(dir.path()).is_err());
    }
}
