use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use super::*;

fn entries(directory: &Path) -> usize {
    fs::read_dir(directory).expect("listed").count()
}

#[test]
fn a_leftover_draft_lends_neither_its_mode_nor_its_target() {
    let directory = tempfile::tempdir().expect("a directory");
    let [path, draft, other] = ["key", "key.tmp", "other"].map(|name| directory.path().join(name));
    fs::write(&other, "untouched").expect("written");
    fs::set_permissions(&other, Permissions::from_mode(0o666)).expect("changed");
    symlink(&other, &path).expect("linked");
    for link in [symlink, fs::hard_link] {
        link(&other, &draft).expect("linked");
        Writer::durable().private().replace(&path, b"secret").expect("written");
        assert_eq!(path.symlink_metadata().expect("found").permissions().mode(), 0o100_600);
        assert_eq!(
            [&path, &other].map(|file| fs::read_to_string(file).expect("read")),
            ["secret", "untouched"]
        );
        assert_eq!(entries(directory.path()), 2);
    }
}

#[test]
fn a_failure_leaves_no_draft() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("occupied");
    fs::create_dir(&path).expect("created");
    Writer::durable().replace(&path, b"").expect_err("a directory");
    copy(Path::new("Cargo.toml"), &path).expect_err("a directory");
    assert_eq!(entries(directory.path()), 1);
}

#[test]
fn readers_see_whole_files_during_concurrent_writes() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = &directory.path().join("file");
    std::thread::scope(|scope| {
        for byte in 1..5 {
            scope.spawn(move || {
                let content = |byte| vec![byte; usize::from(byte) << 12];
                for _ in 0..50 {
                    Writer::volatile().concurrent().replace(path, &content(byte)).expect("written");
                    let found = fs::read(path).expect("read");
                    assert_eq!(found, content(found[0]));
                }
            });
        }
    });
    assert_eq!(entries(directory.path()), 1);
}

#[cfg(target_os = "linux")]
mod traced {
    use std::io::{self, Write};
    use std::process::Command;

    use super::*;

    const CASE_VARIABLE: &str = "DURABLE_FILE_CASE";
    type Operation = fn(&Path, &Path) -> io::Result<()>;

    /// Operations on a file with the content `old` and a draft with `new`, their system calls, and the file's final content.
    const CASES: [(Operation, &str, &str); 10] = [
        (
            |file, _| Writer::durable().replace(file, b"new"),
            "write fsync rename fsync-directory",
            "new",
        ),
        (
            |file, _| Writer::new(Durability::Consistent).replace(file, b"new"),
            "write fsync rename",
            "new",
        ),
        (|file, _| Writer::volatile().replace(file, b"new"), "write rename", "new"),
        (
            |file, draft| publish(draft, file, Durability::Durable),
            "fsync rename fsync-directory",
            "new",
        ),
        (
            |file, draft| publish_tree(draft, file, Durability::Durable),
            "syncfs rename fsync-directory",
            "new",
        ),
        (|file, draft| rename(draft, file), "rename fsync-directory", "new"),
        (|file, _| copy(file, file), "write fsync rename fsync-directory", "old"),
        (|file, _| overwrite(file, b"a", Durability::Durable), "write fsync fsync-directory", "a"),
        (
            |file, draft| replace_with_spare(file, draft, b"a"),
            "write fsync rename fsync-directory",
            "a",
        ),
        (|file, _| create_once(file, b"new"), "write fsync rename fsync-directory", "old"),
    ];

    /// Names a line of `strace -y`, unless it is the test harness's.
    fn call_of(line: &str) -> Option<&str> {
        match line.split('(').next()?.rsplit(' ').next()? {
            "rename" | "renameat" | "renameat2" => Some("rename"),
            "fsync" if line.contains("/observed>") => Some("fsync-directory"),
            _ if !line.contains("/observed/") => None,
            "copy_file_range" | "sendfile" => Some("write"),
            name => Some(name),
        }
    }

    /// Runs itself under strace, once per case.
    #[test]
    fn syncs_surround_the_rename() {
        if let Ok(case) = std::env::var(CASE_VARIABLE) {
            let (operation, ..) = CASES[case.parse::<usize>().expect("a number")];
            return operation(Path::new("file"), Path::new("draft")).expect("written");
        }
        let name = "tests::traced::syncs_surround_the_rename";
        if !Command::new("strace").arg("true").output().is_ok_and(|output| output.status.success())
        {
            return writeln!(io::stderr(), "\nSKIPPED {name}: requires strace").expect("printed");
        }
        for (case, (_, calls, content)) in CASES.into_iter().enumerate() {
            let work = tempfile::tempdir().expect("a directory");
            let directory = work.path().join("observed");
            fs::create_dir(&directory).expect("created");
            fs::write(directory.join("file"), "old").expect("written");
            fs::write(directory.join("draft"), "new").expect("written");
            let mut strace = Command::new("strace");
            strace.args([
                "-fy",
                "-e",
                "trace=write,copy_file_range,sendfile,fsync,syncfs,/^rename",
            ]);
            strace.arg(std::env::current_exe().expect("a path")).arg(name).current_dir(&directory);
            let output = strace.env(CASE_VARIABLE, case.to_string()).output().expect("traced");
            let trace = String::from_utf8_lossy(&output.stderr);
            let mut found: Vec<_> = trace.lines().filter_map(call_of).collect();
            found.dedup();
            assert!(output.status.success() && found.join(" ") == calls, "case {case}: {trace}");
            assert_eq!(
                fs::read_to_string(directory.join("file")).expect("read"),
                content,
                "case {case}"
            );
        }
    }
}
