//! `compose up --delete-missing`. A checkout lacks both the files that a commit has deleted and the data that another
//! checkout has seeded, so the user names the former.

use std::path::{Component, Path, PathBuf};

use anyhow::ensure;
use compose::{Source, Upload, Workload};

use crate::say::say;

/// Checks a pattern, and resolves it against the project's directory.
pub(super) fn resolve(directory: &str, pattern: &str) -> anyhow::Result<PathBuf> {
    let (parent, name) = pattern.rsplit_once('/').unwrap_or(("", pattern));
    let fixed = if parent == "**" { "" } else { parent.strip_suffix("/**").unwrap_or(parent) };
    ensure!(
        if name == "**" {
            !parent.contains('*')
        } else {
            !fixed.contains('*') && name.matches('*').count() < 2
        },
        "--delete-missing '{pattern}' is invalid; write DIRECTORY/NAME, DIRECTORY/**/NAME or DIRECTORY/**, with at most one * in NAME"
    );
    let mut path = PathBuf::from(directory);
    for part in Path::new(pattern).components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => drop(path.pop()),
            other => path.push(other),
        }
    }
    let shown = if pattern.is_empty() { "." } else { pattern.trim_end_matches('/') };
    ensure!(
        !name.is_empty() && !path.is_dir(),
        "--delete-missing names the directory {shown}, whose volume can have data that this checkout lacks, such as uploads; \
         name files, as in '{shown}/*.html', or pass '{shown}/**' if it has no data"
    );
    Ok(path)
}

/// Warns of each pattern that is in no volume of these workloads.
pub(super) fn warn_of_unused(patterns: &[PathBuf], workloads: &[Workload]) {
    for pattern in patterns {
        let contains = |seed: &Upload| matches!(&seed.source, Source::Path(source) if pattern.starts_with(source));
        if !workloads.iter().flat_map(|workload| &workload.seeds).any(contains) {
            say(&format!(
                "warning: --delete-missing has no effect on {}, which is in no directory with a volume",
                pattern.display()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_needs_a_choice() {
        let root = env!("CARGO_MANIFEST_DIR");
        for pattern in ["", ".", "src", "./src/", "absent/", "*/a", "a/*b*", "**/**", "a**/b"] {
            assert!(resolve(root, pattern).is_err(), "{pattern}");
        }
        for (pattern, expected) in
            [("./src/*.rs", "src/*.rs"), ("a/../src/**", "src/**"), ("**/a", "**/a")]
        {
            assert_eq!(resolve(root, pattern).expect(pattern), Path::new(root).join(expected));
        }
    }
}
