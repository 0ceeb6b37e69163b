//! Builds test images from busybox-static.

use std::path::Path;

use serde_json::{Value, json};

use super::containers::can_create_namespaces;

pub(crate) const BUSYBOX: &str = "/bin/busybox";

/// Returns whether the test can run containers and `programs` exist. Reports a skip otherwise.
pub(crate) fn is_available(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| !Path::new(program).exists());
    if let Some(missing) = missing {
        super::skip(format!("requires {missing}"));
    }
    missing.is_none() && can_create_namespaces()
}

/// Builds a tar archive. Files and directories (`name/`) have a mode; entries without one are symlinks.
fn archive(entries: &[(&str, &[u8], Option<u32>)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content, mode) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        if let Some(mode) = mode {
            header.set_mode(*mode);
            header.set_size(content.len() as u64);
            if path.ends_with('/') {
                header.set_entry_type(tar::EntryType::Directory);
            }
            builder.append_data(&mut header, path, *content).expect("archived");
        } else {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            let target = std::str::from_utf8(content).expect("a path");
            builder.append_link(&mut header, path, target).expect("archived");
        }
    }
    builder.into_inner().expect("archived")
}

fn digest(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    digest.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// Writes an image as `docker save` does, with three layers: one that is completely hidden, busybox, and one with a
/// whiteout.
pub(crate) fn save(file: &Path, corrupt: impl FnOnce(&mut Vec<u8>)) {
    save_all(&json!({}), file, 0, corrupt);
}

/// Writes the image with `more` additional layers, which repeat after 120. They contain a dangling symlink at
/// `/etc/resolv.conf`.
pub(crate) fn save_deep(file: &Path, more: usize) {
    save_all(&json!({}), file, more, |_| ());
}

/// Writes the image with changes to its runtime configuration.
pub(crate) fn save_with(overrides: &Value, file: &Path) {
    save_all(overrides, file, 0, |_| ());
}

fn save_all(overrides: &Value, file: &Path, more: usize, corrupt: impl FnOnce(&mut Vec<u8>)) {
    let busybox = std::fs::read(BUSYBOX).expect("busybox");
    let hidden = archive(&[("hidden", b"x", Some(0o644))]);
    let lower = archive(&[
        (".wh..wh..opq", b"", Some(0o644)),
        ("bin/busybox", &busybox, Some(0o755)),
        ("bin/sh", b"busybox", None),
        ("etc/gone", b"x", Some(0o644)),
        ("bin/closed/", b"", Some(0o700)),
        ("etc/passwd", b"root:x:0:0::/:/bin/sh\napp:x:1234:5678::/:/bin/sh\n", Some(0o644)),
    ]);
    let upper =
        archive(&[("etc/.wh.gone", b"", Some(0o644)), ("etc/word", b"hello\n", Some(0o644))]);
    let mut layers = vec![hidden, lower, upper];
    let numbers = (0..more).map(|it| (it % 120).to_string());
    let link = ("etc/resolv.conf", &b"/run/systemd/resolve/stub-resolv.conf"[..], None);
    layers.extend(numbers.map(|it| archive(&[("etc/number", it.as_bytes(), Some(0o644)), link])));
    let digests: Vec<_> = layers.iter().map(|layer| digest(layer)).collect();
    // Builders record one history entry per layer, and some without a layer.
    let mut history = vec![json!({ "created_by": "a test" }); layers.len()];
    history.extend(vec![json!({ "created_by": "a test", "empty_layer": true }); 2]);
    let mut config = json!({
        "architecture": "amd64",
        "os": "linux",
        "config": {
            "Env": ["GREETING=hi", "PATH=/bin"],
            "Entrypoint": ["/bin/busybox", "echo"],
            "Cmd": ["from", "cmd"],
            "WorkingDir": "/etc",
        },
        "rootfs": { "type": "layers", "diff_ids": digests },
        "history": history,
    });
    config["config"]
        .as_object_mut()
        .expect("an object")
        .extend(overrides.as_object().expect("an object").clone());
    let config = config.to_string().into_bytes();
    corrupt(&mut layers[0]);
    let names: Vec<_> = (0..layers.len()).map(|number| format!("{number}/layer.tar")).collect();
    let manifest = json!([{ "Config": "config.json", "RepoTags": ["tiny:1"], "Layers": names }]);
    let manifest = manifest.to_string().into_bytes();
    let mut files = vec![("config.json", &config[..], Some(0o644))];
    files.extend(names.iter().zip(&layers).map(|(name, layer)| (&**name, &layer[..], Some(0o644))));
    files.push(("manifest.json", &manifest, Some(0o644)));
    std::fs::write(file, archive(&files)).expect("written");
}

/// Returns container settings that use the named image.
pub(crate) fn image(name: &str) -> Value {
    json!({ "mesos": { "image": { "type": "DOCKER", "docker": { "name": name } } } })
}
