//! Lists and reads the files of the repository.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Folders with third-party, recorded or generated files.
const EXCLUDED: [&str; 5] = ["target", ".git", "golden", "generated", "node_modules"];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace root").to_owned()
}

/// Lists the files below `folder` whose names have one of these endings.
pub(crate) fn files(folder: &Path, endings: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("a readable folder").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if EXCLUDED.contains(&name.as_str()) {
            continue;
        }
        if entry.path().is_dir() {
            found.extend(files(&entry.path(), endings));
        } else if endings.iter().any(|ending| name.ends_with(ending)) {
            found.push(entry.path());
        }
    }
    found.sort();
    found
}

pub(crate) fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path);
    let text = text.unwrap_or_else(|error| panic!("reading {}: {error}", path.display()));
    text.lines().map(str::to_owned).collect()
}

/// Lists packages with `cargo tree`.
pub(crate) fn cargo_tree(selection: &str, format: &str) -> String {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output = Command::new(cargo)
        .args(["tree", "--prefix", "none"])
        .args(selection.split(' '))
        .args(["--format", format, "--offline"])
        // With workspace-wide feature unification, `cargo tree` would list every package.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be run");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo tree {selection} failed: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Fails with a list of all violations of a rule.
pub(crate) fn check(rule: &str, broken: &[String]) {
    assert!(broken.is_empty(), "{rule}:\n  {}", broken.join("\n  "));
}

pub(crate) fn shown(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

/// Lists the pages of the manual and the documents at the root.
pub(crate) fn documents() -> Vec<PathBuf> {
    let mut documents = files(&root().join("docs"), &[".md"]);
    documents.extend(["README.md", "CHANGELOG.md", "SECURITY.md"].map(|name| root().join(name)));
    documents
}
