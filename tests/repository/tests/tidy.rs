//! File hygiene: file and line lengths, module headers, leftover markers, and paths in documents.

use crate::tree::{check, documents, files, lines, root, shown};

/// Lines of a source file above which it must be split.
const FILE_LINES_MAX: usize = 800;
/// Maximum line length. rustfmt limits code to 100 columns, but leaves comments, strings and macros alone.
const LINE_COLUMNS_MAX: usize = 140;
/// Markers of unfinished work, which belongs in the issue tracker.
const FORBIDDEN: [&str; 3] = ["TO\u{44}O", "FIX\u{4d}E", "XX\u{58}"];

#[test]
fn files_are_small_enough_to_be_read() {
    let too_long = files(&root(), &[".rs", ".py", ".sh"]).into_iter().filter_map(|path| {
        let count = lines(&path).len();
        (count > FILE_LINES_MAX).then(|| format!("{}: {count} lines", shown(&path)))
    });
    let too_long: Vec<_> = too_long.collect();
    check(&format!("files have {FILE_LINES_MAX} lines at most"), &too_long);
}

#[test]
fn lines_are_short_enough_to_be_read() {
    let mut too_long = Vec::new();
    for path in files(&root(), &[".rs", ".py"]) {
        for (number, line) in lines(&path).iter().enumerate() {
            if line.chars().count() > LINE_COLUMNS_MAX {
                too_long.push(format!("{}:{}", shown(&path), number + 1));
            }
        }
    }
    check("lines are short", &too_long);
}

#[test]
fn there_are_no_markers_of_unfinished_work() {
    let mut broken = Vec::new();
    for path in files(&root(), &[".rs", ".py", ".md", ".proto", ".toml"]) {
        for (number, line) in lines(&path).iter().enumerate() {
            for word in FORBIDDEN.iter().filter(|word| line.contains(*word)) {
                broken.push(format!("{}:{}: {word}", shown(&path), number + 1));
            }
        }
    }
    check("unfinished work belongs in the issue tracker", &broken);
}

#[test]
fn every_source_file_has_a_module_comment() {
    // A module's `tests.rs` needs no header.
    let undocumented =
        files(&root(), &[".rs"]).into_iter().filter(|path| !path.ends_with("tests.rs"));
    let undocumented = undocumented.filter(|path| {
        let first = lines(path).into_iter().next();
        !first.is_some_and(|line| line.starts_with("//! "))
    });
    let undocumented: Vec<_> = undocumented.map(|path| shown(&path)).collect();
    check("files begin with their purpose", &undocumented);
}

/// Where a crate's integration tests are one binary, a file that `main.rs` omits never runs.
#[test]
fn every_test_file_is_declared_in_main() {
    let mut left_out = Vec::new();
    for main in files(&root(), &["main.rs"]).iter().filter(|it| it.ends_with("tests/main.rs")) {
        let (folder, named) = (main.parent().expect("a folder"), lines(main));
        for path in files(folder, &[".rs"]).iter().filter(|it| it.parent() == Some(folder)) {
            let name = path.file_stem().expect("a name").to_string_lossy();
            if path != main && !named.contains(&format!("mod {name};")) {
                left_out.push(shown(path));
            }
        }
    }
    check("tests/main.rs names all files beside it", &left_out);
}

/// Returns the backquoted words that look like repository paths, such as `statemachine/src/lib.rs`.
fn paths(line: &str) -> Vec<&str> {
    let quoted = line.split('`').skip(1).step_by(2);
    quoted.filter(|word| is_path(word)).collect()
}

fn is_path(word: &str) -> bool {
    let first = word.split('/').next().unwrap_or_default();
    let plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    word.contains('/') && word.chars().all(plain) && is_top(first)
}

/// Returns whether `name` is a top-level folder.
fn is_top(name: &str) -> bool {
    !["", "..", "target"].contains(&name) && root().join(name).is_dir()
}

#[test]
fn documents_name_only_what_exists() {
    let mut missing = Vec::new();
    // Metric names look like paths, and have their own test.
    let metrics = lines(&root().join("docs/reference/observability/metrics.md")).join("\n");
    let exists = |path: &&str| root().join(path).exists() || metrics.contains(&format!("`{path}`"));
    for document in &documents() {
        for (number, line) in lines(document).iter().enumerate() {
            for path in paths(line).into_iter().filter(|path| !exists(path)) {
                missing.push(format!("{}:{}: {path}", shown(document), number + 1));
            }
        }
    }
    check("paths in documents exist", &missing);
}
