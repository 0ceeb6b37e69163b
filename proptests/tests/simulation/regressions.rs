//! Plans that once failed. To add one, copy the file that a failing run leaves behind.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use proptests::{Plan, run};

#[test]
fn regression_plans_violate_no_invariant() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/regressions");
    let files = std::fs::read_dir(&folder).expect("the folder is there");
    let mut paths: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{}", folder.display());
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(path) = paths.get(next.fetch_add(1, Ordering::Relaxed)) {
            let plan = Plan::read(path).expect("a plan");
            assert_eq!(run(&plan, None, false).violation, None, "{}", path.display());
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
}
