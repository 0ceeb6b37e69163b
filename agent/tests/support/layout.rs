//! Builds OCI image layouts as skopeo writes them.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::busybox::save_with;

pub(crate) const SKOPEO: &str = "/usr/bin/skopeo";

/// Adds an image that prints `words` to a layout, and returns its index entry.
pub(crate) fn add(layout: &Path, tag: Option<&str>, words: &str) -> Value {
    let files = tempfile::tempdir().expect("a temporary directory");
    let (archive, digest) = (files.path().join("tiny.tar"), files.path().join("digest"));
    save_with(&json!({ "Cmd": [words] }), &archive);
    std::fs::create_dir_all(layout).expect("created");
    let tag = tag.map_or_default(|tag| format!(":{tag}"));
    let copied = Command::new(SKOPEO)
        .args(["copy", "--insecure-policy", "--digestfile"])
        .arg(&digest)
        .arg(format!("docker-archive:{}", archive.display()))
        .arg(format!("oci:{}{tag}", layout.display()))
        .output()
        .expect("skopeo");
    assert!(copied.status.success(), "{}", String::from_utf8_lossy(&copied.stderr));
    let digest = std::fs::read_to_string(digest).expect("a digest");
    let index = std::fs::read(layout.join("index.json")).expect("an index");
    let index: Value = serde_json::from_slice(&index).expect("JSON");
    let mut images = index["manifests"].as_array().expect("a list").iter();
    images.find(|image| image["digest"] == *digest).expect("it is listed").clone()
}

/// Reads the blob with this digest.
pub(crate) fn blob(layout: &Path, digest: &str) -> Option<Vec<u8>> {
    std::fs::read(layout.join("blobs").join(digest.replace(':', "/"))).ok()
}
