//! Builds test images from busybox-static.

use std::path::Path;

use serde_json::{Value, json};

use super::containers::can_make_namespaces;

pub(crate) const BUSYBOX: &str = "/bin/busybox";

/// Whether a test can make images and run containers in them, which takes these programs; says so if not.
pub(crate) fn can_be_had(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| !Path::new(program).exists());
    if let Some(missing) = missing {
        super::skip(format!("requires {missing}"));
    }
    missing.is_none() && can_make_namespaces()
}

/// A tar archive of files and directories (`name/`), each with its mode, and links, which have none.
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
            builder.append_data(&mut header, path, *content).expect("packed");
        } else {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            let target = std::str::from_utf8(content).expect("a path");
            builder.append_link(&mut header, path, target).expect("packed");
        }
    }
    builder.into_inner().expect("packed")
}

fn digest(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    digest.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// Writes an image as `docker save` does: a layer of which nothing is to be seen, busybox, and a layer that takes a file of
/// that away.
pub(crate) fn save(file: &Path, spoil: impl FnOnce(&mut Vec<u8>)) {
    save_all(&json!({}), file, 0, spoil);
}

/// The same with so many layers more; after 120 they come again. They have a link that leads nowhere where each container
/// has a file.
pub(crate) fn save_deep(file: &Path, more: usize) {
    save_all(&json!({}), file, more, |_| ());
}

/// The same, with something else said of how its programs run.
pub(crate) fn save_with(said: &Value, file: &Path) {
    save_all(said, file, 0, |_| ());
}

fn save_all(said: &Value, file: &Path, more: usize, spoil: impl FnOnce(&mut Vec<u8>)) {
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
    // as builders tell how each came to be, and what else they did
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
        .extend(said.as_object().expect("an object").clone());
    let config = config.to_string().into_bytes();
    spoil(&mut layers[0]);
    let names: Vec<_> = (0..layers.len()).map(|number| format!("{number}/layer.tar")).collect();
    let manifest = json!([{ "Config": "config.json", "RepoTags": ["tiny:1"], "Layers": names }]);
    let manifest = manifest.to_string().into_bytes();
    let mut files = vec![("config.json", &config[..], Some(0o644))];
    files.extend(names.iter().zip(&layers).map(|(name, layer)| (&**name, &layer[..], Some(0o644))));
    files.push(("manifest.json", &manifest, Some(0o644)));
    std::fs::write(file, archive(&files)).expect("written");
}

/// A container made from an image of this name.
pub(crate) fn image(name: &str) -> Value {
    json!({ "mesos": { "image": { "type": "DOCKER", "docker": { "name": name } } } })
}
