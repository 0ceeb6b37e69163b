//! Compares the scanner with `du` on generated trees.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, symlink};
use std::process::Command;

use nix::sys::stat::Mode;

use super::*;

/// Returns a seeded generator of numbers below its argument.
fn generator(seed: u64) -> impl FnMut(usize) -> usize {
    let mut hasher = DefaultHasher::new();
    move |bound| {
        seed.hash(&mut hasher);
        hasher.finish() as usize % bound
    }
}

/// Creates a tree with files of every kind, and returns its directories.
fn generate(top: &Path, below: &mut impl FnMut(usize) -> usize) -> Vec<PathBuf> {
    fs::create_dir(top).expect("created");
    let (mut directories, mut files) = (vec![top.to_owned()], Vec::new());
    for number in 0..below(60) {
        let name = [number.to_string().as_bytes(), &b" \n\xff"[..below(4)]].concat();
        let path = directories[below(directories.len())].join(OsStr::from_bytes(&name));
        match below(8) {
            0 | 1 => fs::create_dir(&path).map(|()| directories.push(path)),
            2 => symlink(top.join("../".repeat(below(40))), path),
            3 => nix::unistd::mkfifo(&path, Mode::S_IRWXU).map_err(io::Error::from),
            4 if !files.is_empty() => fs::hard_link(&files[below(files.len())], path),
            kind => {
                let hole = if kind == 5 { below(1 << 30) } else { 0 };
                let file = File::create(&path).expect("created");
                files.push(path);
                file.write_all_at(&vec![1; below(40_000)], hole as u64)
            }
        }
        .expect("created");
    }
    directories
}

fn du(directories: &[PathBuf]) -> u64 {
    let output = Command::new("du").args(["-sc", "--block-size=1"]).args(directories).output();
    let text = String::from_utf8_lossy(&output.expect("du runs").stdout).into_owned();
    let total = text.lines().last().and_then(|line| line.split('\t').next()?.parse().ok());
    total.expect("a total")
}

#[test]
fn generated_trees_measure_as_du_reports() {
    let scanner = DiskScanner::default();
    for seed in 0..40 {
        let (work, mut below) = (tempfile::tempdir().expect("a directory"), generator(seed));
        // As text, `a.b` sorts between `a` and the directories inside it.
        let mut chosen = ["a", "a.b", "ab"].map(|name| work.path().join(name)).to_vec();
        let all: Vec<_> = chosen.iter().flat_map(|top| generate(top, &mut below)).collect();
        for _ in 0..4 {
            chosen.insert(below(chosen.len()), all[below(all.len())].clone());
        }
        chosen.push(work.path().join("missing"));
        // Writeback can change a file's blocks between the measurements.
        let before = du(&chosen);
        let Measurement { usage, errors } =
            scanner.measure(chosen.clone(), &DeletedFiles::default(), Freshness::Current, false);
        let after = du(&chosen);
        assert!(
            (before.min(after)..=before.max(after)).contains(&usage.bytes),
            "seed {seed}: {usage:?}, but du reports {after}"
        );
        assert!(usage.is_complete && errors.keys().eq(chosen.last()), "seed {seed}: {errors:?}");
    }
}

#[test]
fn a_walk_is_reused_only_on_request_and_while_it_is_recent() {
    let (work, scanner) = (tempfile::tempdir().expect("a directory"), DiskScanner::default());
    let grow_and_measure = |name: &str, freshness| {
        fs::write(work.path().join(name), vec![1; 1 << 20]).expect("written");
        scanner.measure_tree(work.path(), freshness, false).expect("measured").bytes >> 20
    };
    let set_end = |time| {
        scanner.0.lock().expect("locked").latest.get_mut(work.path()).expect("a walk").0 = time;
    };
    assert_eq!(grow_and_measure("a", Freshness::Current), 1);
    set_end(Instant::now() + 100 * RECENT);
    assert_eq!(grow_and_measure("b", Freshness::Recent), 1);
    assert_eq!(grow_and_measure("c", Freshness::Current), 3);
    set_end(Instant::now().checked_sub(RECENT).expect("a time"));
    assert_eq!(grow_and_measure("d", Freshness::Recent), 4);
}
