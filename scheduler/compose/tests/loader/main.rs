//! Tests of the loader, with real files.

mod bad_input;
mod bundles;
mod failover;
mod generated;
mod images;
mod projects;
mod reference;
mod restrictions;
mod routes;
mod scaling;
mod storage;
mod traefik;
mod translation;

use std::fs;

use compose::Options;
use tempfile::TempDir;

/// Writes files into a directory named `shop`.
fn project(files: &[(&str, &str)]) -> (TempDir, Options) {
    let root = tempfile::tempdir().expect("a temporary directory");
    let directory = root.path().join("shop");
    for (name, text) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(path, text).expect("written");
    }
    (root, reference::options(&directory))
}
