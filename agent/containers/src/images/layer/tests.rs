//! Tests of layer extraction.

use std::io::Write;
use std::os::unix::fs::MetadataExt;

use flate2::write::GzEncoder;

use super::*;

fn archive(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_cksum();
        builder.append(&header, content.as_bytes()).expect("archived");
    }
    builder.into_inner().expect("archived")
}

fn digest(content: &[u8]) -> String {
    digest_text(&ring::digest::digest(&SHA256, content))
}

fn not_cancelled() -> CancellationToken {
    CancellationToken::new()
}

#[test]
fn layers_are_verified_by_their_uncompressed_digest() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let plain = archive(&[("a/b", "hello")]);
    let mut compressed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    compressed.write_all(&plain).expect("archived");
    let compressed = compressed.finish().expect("archived");
    let zstd_compressed = zstd::encode_all(&plain[..], 0).expect("archived");
    for (name, archive) in [("plain", &plain), ("gzip", &compressed), ("zstd", &zstd_compressed)] {
        let destination = work.path().join(name);
        unpack(&archive[..], &digest(&plain), &destination, true, &not_cancelled())
            .expect("extracted");
        assert_eq!(fs::read_to_string(destination.join("a/b")).expect("a file"), "hello");
    }
    let error =
        unpack(&plain[..], &digest(b"x"), &work.path().join("wrong"), true, &not_cancelled());
    assert!(error.expect_err("another digest").to_string().contains("digest mismatch"));
}

#[test]
fn unusual_but_valid_layers_are_extracted() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let mut builder = tar::Builder::new(Vec::new());
    for (name, kind, time) in [
        ("d", tar::EntryType::Directory, 5),
        ("d/fifo", tar::EntryType::Fifo, 6),
        ("x", tar::EntryType::Regular, 0),
    ] {
        if name == "x" {
            let records = [("SCHILY.xattr.user.a", &b"\n\n1"[..]), ("path", &b"d/two\nlines"[..])];
            builder.append_pax_extensions(records).expect("records");
        }
        let mut header = tar::Header::from_byte_slice(&archive(&[("a", "")])[..512]).clone();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_mtime(time);
        builder.append_data(&mut header, name, io::empty()).expect("an entry");
    }
    let names: Vec<_> = (0..500).map(|it| format!("{}{it}/f", "a/".repeat(45))).collect();
    let implicit = archive(&names.iter().map(|it| (it.as_str(), "")).collect::<Vec<_>>());
    let plain = [builder.get_ref().clone(), implicit].concat();
    let compressed = [
        vec![0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0],
        zstd::encode_all(&plain[..], 0).expect("compressed"),
    ]
    .concat();
    let destination = work.path().join("layer");
    unpack(&compressed[..], &digest(&plain), &destination, true, &not_cancelled())
        .expect("extracted");
    let files =
        ["d", "d/fifo", "d/two\nlines"].map(|it| fs::metadata(destination.join(it)).expect(it));
    assert!(files[1].file_type().is_fifo() && destination.join(&names[499]).exists());
    assert_eq!(files.map(|it| it.mtime()), [5, 6, 0]);
    let mut value = [0_u8; 3];
    if getxattr(destination.join("d/two\nlines"), "user.a", &mut value)
        == Err(rustix::io::Errno::NOTSUP)
    {
        return agent_sys::testing::skip("requires extended attributes");
    }
    assert_eq!(&value, b"\n\n1");
}

#[test]
fn entries_cannot_escape_the_layer() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let hostile = archive(&[("../escaped", "x")]);
    let destination = work.path().join("layer");
    let unpacked = unpack(&hostile[..], &digest(&hostile), &destination, true, &not_cancelled());
    assert!(unpacked.expect_err("rejected").to_string().contains("escapes the layer"));
    assert!(!work.path().join("escaped").exists());
}

/// Skipped unless run as root.
#[test]
fn whiteouts_are_converted_for_overlayfs() {
    if !agent_sys::testing::is_root() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let layer = archive(&[("etc/.wh.passwd", ""), ("opt/.wh..wh..opq", "")]);
    let destination = work.path().join("layer");
    unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled()).expect("extracted");
    let hidden = fs::symlink_metadata(destination.join("etc/passwd")).expect("a whiteout");
    assert!(hidden.file_type().is_char_device());
    assert_eq!(fs::read_dir(destination.join("opt")).expect("a directory").count(), 0);
}

/// Skipped unless run as root.
#[test]
fn a_layer_may_replace_what_it_whites_out() {
    if !agent_sys::testing::is_root() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = [(".wh.srv", ""), ("srv/new", "x"), ("srv/.wh.a", ""), ("b/c", "y"), (".wh.b", "")];
    let layer = archive(&files);
    let destination = work.path().join("layer");
    unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled()).expect("extracted");
    assert_eq!(fs::read_to_string(destination.join("srv/new")).expect("a file"), "x");
    assert_eq!(fs::read_to_string(destination.join("b/c")).expect("a file"), "y");
}

#[test]
fn only_valid_digests_have_layer_names() {
    let digest = format!("sha256:{}", "Ab".repeat(32));
    assert_eq!(name(&digest), Some("ab".repeat(16)));
    for text in ["", "sha256:", "sha256:../..", &digest[1..], &digest[..70]] {
        assert_eq!(name(text), None);
    }
}

#[test]
fn a_layer_may_end_without_padding_but_not_within_a_file() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let complete = archive(&[("a", "hello")]);
    for (length, is_valid) in [(517, true), (600, true), (516, false)] {
        let (layer, destination) = (&complete[..length], work.path().join(length.to_string()));
        let result = unpack(layer, &digest(layer), &destination, true, &not_cancelled());
        assert_eq!(result.is_ok(), is_valid, "{length}: {result:?}");
    }
}

#[test]
fn only_harmless_devices_are_extracted() {
    if !agent_sys::testing::is_root() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let mut builder = tar::Builder::new(Vec::new());
    for (name, minor) in [("null", 3), ("mem", 1)] {
        let mut header = tar::Header::from_byte_slice(&archive(&[("a", "")])[..512]).clone();
        header.set_entry_type(tar::EntryType::Char);
        header.set_device_major(1).and_then(|()| header.set_device_minor(minor)).expect("numbers");
        builder.append_data(&mut header, name, io::empty()).expect("an entry");
    }
    let (layer, destination) = (builder.into_inner().expect("archived"), work.path().join("layer"));
    unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled()).expect("extracted");
    assert_eq!(["null", "mem"].map(|name| destination.join(name).exists()), [true, false]);
}

#[test]
fn an_implied_directory_keeps_the_mode_of_a_lower_layer() {
    if !agent_sys::testing::is_root() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let extract = |name: &str, files: &[(&str, &str)]| {
        let (layer, destination) = (archive(files), work.path().join(name));
        unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled())
            .expect("extracted");
        destination
    };
    // The helper gives every entry the mode 644.
    let lower = extract("lower", &[("var/", ""), ("var/tmp/", ""), ("hidden/", "")]);
    let upper = extract("upper", &[("var/tmp/x", ""), ("hidden/.wh..wh..opq", ""), ("new/x", "")]);
    let mode = |path: PathBuf| fs::metadata(path).ok().map(|it| it.mode() & 0o777);
    let (layers, [fix, flat]) =
        ([lower, upper], ["fix", "flat"].map(|name| work.path().join(name)));
    assert!(implied::create_correction(&layers, &fix).expect("created"));
    assert_eq!(
        ["var", "var/tmp", "new"].map(|it| mode(fix.join(it))),
        [Some(0o644), Some(0o644), None]
    );
    assert!(!implied::create_correction(&layers[1..], &work.path().join("none")).expect("checked"));
    super::super::flat::join(&layers, &flat).expect("flattened");
    assert_eq!(["var/tmp", "new"].map(|it| mode(flat.join(it))), [Some(0o644), Some(0o755)]);
}
