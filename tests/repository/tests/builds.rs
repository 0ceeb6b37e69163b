//! Checks the settings that keep builds short. See docs/internals/decisions/builds.md#build-profiles.

use std::collections::BTreeSet;

use crate::tree::{cargo_tree, check, files, lines, root, shown};

#[test]
fn the_tests_reuse_the_crates_of_the_first_command() {
    let config = lines(&root().join(".cargo/config.toml"));
    let alias = config
        .iter()
        .find_map(|line| line.strip_prefix("mesolith = \"run ")?.strip_suffix(" --\""));
    let features = |selection: &str| -> BTreeSet<String> {
        let tree = cargo_tree(selection, "{p} {f}");
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let first = features(&format!("{} --edges normal,no-proc-macro", alias.expect("the alias")));
    let rebuilt: Vec<_> = first
        .difference(&features("--workspace --edges normal,dev,no-proc-macro"))
        .cloned()
        .collect();
    check("`cargo mesolith` and `cargo test --workspace` enable the same features", &rebuilt);
}

/// A library without unit tests or doctests turns them off, because Cargo would compile it again to find none.
#[test]
fn no_manifest_turns_off_tests_that_exist() {
    let mut hidden = Vec::new();
    for manifest in files(&root(), &["Cargo.toml"]) {
        let section = lines(&manifest).into_iter().skip_while(|line| line != "[lib]");
        for setting in section.take_while(|line| !line.is_empty()) {
            for source in files(&manifest.with_file_name("src"), &[".rs"]) {
                let text = lines(&source).join("\n");
                let is_hidden = match setting.as_str() {
                    "test = false" => text.contains("#[test]") || text.contains("#[tokio::test"),
                    "doctest = false" => {
                        text.matches(" ```").count() > 2 * text.matches(" ```text").count()
                    }
                    _ => false,
                };
                hidden.extend(is_hidden.then(|| format!("{}: {setting}", shown(&source))));
            }
        }
    }
    check("all tests run", &hidden);
}

/// A crate reuses the generic instances of its dependencies, such as `Vec::push`, at their optimization level.
#[test]
fn a_release_has_no_unoptimized_crate() {
    let manifest = lines(&root().join("Cargo.toml"));
    let release = manifest.into_iter().skip_while(|line| line != "[profile.release]");
    let unoptimized: Vec<_> = release.filter(|line| line.contains("opt-level = 0")).collect();
    check("release builds optimize every crate", &unoptimized);
}

/// A crate that is optimized for size inlines less, and reuses the generic instances of other such crates.
#[test]
fn a_release_fully_optimizes_the_path_of_a_launch() {
    let crates = "agent agent-channel agent-containers agent-core agent-shim agent-sys cgroups-rs journal master \
                  protocol scheduler-core statemachine";
    let is_on_path = |line: &String| {
        line.split_once(" = ").is_some_and(|(name, _)| crates.split(' ').any(|it| it == name))
    };
    let manifest = lines(&root().join("Cargo.toml"));
    let release = manifest.into_iter().skip_while(|line| line != "[profile.release]");
    let lowered: Vec<_> = release.filter(is_on_path).collect();
    check("the crates of a launch have the default level", &lowered);
}
