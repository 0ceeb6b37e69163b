//! Saved images of every format give the same blobs.

use std::io::{Read, Write};
use std::path::Path;

use images::archive::Saved;
use images::pack::{Local, cluster_name};
use serde_json::json;

/// The digest of `abc`.
const LAYER: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

type Files = Vec<(&'static str, Vec<u8>)>;

fn config() -> Vec<u8> {
    json!({"rootfs": {"diff_ids": [LAYER]}, "config": {"Volumes": {"/data": {}}}})
        .to_string()
        .into()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(content).and_then(|()| encoder.finish()).expect("compressed")
}

fn docker(names: &[&str]) -> Files {
    let images: Vec<_> = names
        .iter()
        .map(|it| json!({"Config": "c", "Layers": ["./l"], "RepoTags": [it]}))
        .collect();
    vec![("manifest.json", json!(images).to_string().into()), ("c", config()), ("l", b"abc".into())]
}

fn layout() -> Files {
    let manifest = json!({"config": {"digest": "sha256:c"}, "layers": [{"digest": "sha256:l"}]});
    vec![
        ("index.json", json!({"manifests": [{"digest": "sha256:m"}]}).to_string().into()),
        ("blobs/sha256/m", manifest.to_string().into()),
        ("blobs/sha256/c", config()),
        ("blobs/sha256/l", gzip(b"abc")),
    ]
}

fn archive(files: &Files) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, &content[..]).expect("appended");
    }
    builder.into_inner().expect("an archive")
}

fn content(image: &Local, digest: &str) -> Vec<u8> {
    let mut content = Vec::new();
    let packed = image.pack(digest).and_then(images::decompress);
    packed.and_then(|mut it| it.read_to_end(&mut content)).expect("a blob");
    content
}

#[test]
fn every_format_gives_the_same_blobs() {
    let directory = tempfile::tempdir().expect("a directory");
    let write = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new(""))).expect("created");
        std::fs::write(path, content).expect("written");
    };
    for (name, content) in layout() {
        write(&format!("layout/{name}"), &content);
    }
    write("oci.tar", &archive(&layout()));
    write("docker.tar", &archive(&docker(&["a:1", "b:1"])));
    write("docker.tar.gz", &gzip(&archive(&docker(&["a:1"]))));
    for name in ["layout", "oci.tar", "docker.tar", "docker.tar.gz"] {
        let image = Local::open(&directory.path().join(name), |it| it == "b:1").expect(name);
        assert_eq!(image.push.layers, [LAYER], "{name}");
        assert_eq!(
            (content(&image, LAYER), content(&image, &image.push.id)),
            (b"abc".to_vec(), config()),
            "{name}"
        );
    }
}

#[test]
fn bad_archives_are_explained() {
    let (mut no_layer, mut bad_config) = (docker(&["a:1"]), docker(&["a:1"]));
    no_layer.pop();
    bad_config[1].1 = b"{}".to_vec();
    for (input, expected) in [
        (Vec::new(), "neither"),
        (vec![7; 2000], "neither"),
        (archive(&docker(&["a:1", "b:1"])), "2 images (a:1, b:1)"),
        (archive(&no_layer), "cannot find l"),
        (archive(&bad_config), "config is invalid"),
    ] {
        let error = Local::read(&input[..], |_| false).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_headers_of_an_archive_are_bounded_and_its_contents_are_not() {
    let open = |kind| {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(100 << 20);
        header.set_cksum();
        file.write_all(header.as_bytes()).expect("written");
        file.as_file().set_len(101 << 20).expect("extended");
        Saved::open(file.path())
    };
    open(tar::EntryType::Regular).expect("a large layer");
    for kind in [tar::EntryType::GNULongName, tar::EntryType::XHeader] {
        let error = open(kind).expect_err("too large").to_string();
        assert!(error.contains("headers exceed"), "{error}");
    }
}

#[test]
fn a_layer_may_be_a_link() {
    for (kind, target) in [(tar::EntryType::Link, "l"), (tar::EntryType::Symlink, "../../l")] {
        let (mut files, mut header) = (layout(), tar::Header::new_gnu());
        header.set_path(std::mem::replace(&mut files[3].0, "l")).expect("a short name");
        header.set_link_name(target).expect("a short name");
        header.set_entry_type(kind);
        header.set_size(0);
        header.set_cksum();
        let input = [header.as_bytes().to_vec(), archive(&files)].concat();
        let image = Local::read(&input[..], |_| false).expect(target);
        assert_eq!(content(&image, LAYER), b"abc");
    }
}

#[test]
fn local_names_become_names_on_the_cluster() {
    for (local, namespace, expected) in [
        ("web", None, "web:latest"),
        ("docker.io/library/web:V1", Some("shop"), "shop/web:V1"),
        ("localhost/shop/web", Some("shop"), "shop/web:latest"),
        ("shop", Some("shop"), "shop/shop:latest"),
        ("R.example:5000/a/web@sha256:00", Some("shop"), "shop/r.example-5000/a/web:latest"),
        ("mesolith.internal/blog/web:1", None, "blog/web:1"),
    ] {
        assert_eq!(cluster_name(local, namespace), expected);
    }
}
