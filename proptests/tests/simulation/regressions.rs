//! Plans that once failed. To add one, copy the file that a failing run leaves behind.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, thread};

use proptests::{Plan, run};

#[test]
fn regression_plans_violate_no_invariant() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/regressions");
    let files = std::fs::read_dir(&folder).expect("the folder is there");
    let mut paths: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{}", folder.display());
    let next = AtomicUsize::new(0);
    let violation = |path: &PathBuf| {
        let violation = run(&Plan::read(path).expect("a plan"), None, false).violation?;
        Some(format!("{}: {violation}", path.display()))
    };
    let work = || {
        iter::from_fn(|| paths.get(next.fetch_add(1, Ordering::Relaxed)))
            .filter_map(violation)
            .collect::<Vec<_>>()
    };
    let violations: Vec<_> = thread::scope(|scope| {
        let workers: Vec<_> = (0..thread::available_parallelism().map_or(1, usize::from))
            .map(|_| scope.spawn(work))
            .collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("the plans are valid")).collect()
    });
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
