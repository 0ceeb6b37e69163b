//! Locates `libmesos.so`, whose path JVM executors read from their environment.

use std::env;
use std::path::{Path, PathBuf};

/// The current and the older name of the variable.
const VARIABLES: [&str; 2] = ["MESOS_NATIVE_JAVA_LIBRARY", "MESOS_NATIVE_LIBRARY"];

/// Returns the variables for containers on the host filesystem, or none if there is no library.
pub(super) fn variables() -> Vec<(String, String)> {
    let configured = VARIABLES.iter().filter_map(env::var_os).find(|path| !path.is_empty());
    let path = match configured {
        Some(path) => std::path::absolute(path).ok(),
        None => env::current_exe().ok().and_then(|binary| installed_with(&binary)),
    };
    let Some(path) = path else { return Vec::new() };
    VARIABLES.map(|name| (name.to_owned(), path.to_string_lossy().into_owned())).into()
}

fn installed_with(binary: &Path) -> Option<PathBuf> {
    let directory = binary.parent()?;
    ["libmesos.so", "../lib/libmesos.so"]
        .iter()
        .find_map(|name| directory.join(name).canonicalize().ok())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_library_is_found_beside_the_binary_or_in_lib() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let prefix = directory.path().canonicalize().expect("a path");
        for name in ["bin", "lib"] {
            fs::create_dir(prefix.join(name)).expect("created");
        }
        let binary = prefix.join("bin/mesolith");
        assert_eq!(installed_with(&binary), None);
        for library in ["lib/libmesos.so", "bin/libmesos.so"].map(|name| prefix.join(name)) {
            fs::write(&library, "").expect("written");
            assert_eq!(installed_with(&binary), Some(library));
        }
    }
}
