//! No top-level folder imports a higher one, not even in its tests.

use std::path::Path;

use crate::tree::{cargo_tree, check, root};

/// The folders that have crates, lowest first.
const FOLDERS: &str = "model statemachine protocol common journal platform scheduler replay agent master libmesos cli proptests tests";

/// Returns the top-level folder of a package in the output of `cargo tree`, or `None` for a third party's.
fn folder_of(line: &str) -> Option<&str> {
    let start = line.find("(/")? + 1;
    let path = Path::new(line[start..].trim_end_matches(" (*)").strip_suffix(')')?);
    path.strip_prefix(root()).ok()?.iter().next()?.to_str()
}

fn violations(folders: &str) -> Vec<String> {
    let rank = |line: &str| {
        let folder = folder_of(line)?;
        let position = folders.split(' ').position(|name| name == folder);
        Some(position.unwrap_or_else(|| panic!("add {folder} to FOLDERS")))
    };
    let tree = cargo_tree("--workspace --depth 1 --no-dedupe --edges normal,build,dev", "{p}");
    let mut found = Vec::new();
    for (package, imports) in tree.split("\n\n").filter_map(|block| block.split_once('\n')) {
        let higher = imports.lines().filter(|import| rank(import) > rank(package));
        found.extend(higher.map(|import| format!("{package} imports {import}")));
    }
    found
}

#[test]
fn no_folder_imports_a_higher_one() {
    check("lower folders never import higher ones", &violations(FOLDERS));
}

#[test]
fn a_wrong_order_is_detected() {
    let found = violations(&FOLDERS.replace("platform scheduler", "scheduler platform"));
    assert!(found.iter().any(|line| line.contains("imports platform-state")), "{found:?}");
}
