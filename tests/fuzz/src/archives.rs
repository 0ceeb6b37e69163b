//! Reads saved images, manifests and layers. It builds the tar framing itself, since a mutation would break a checksum.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../agent/containers/src/images/config.rs"]
mod config;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../agent/containers/src/images/schema1.rs"]
mod schema1;

use std::io;

use images::pack::Local;
use tar::{EntryType, Header};
use task_tools::pax;

use self::config::Runtime;
use crate::seeds::{self, Seeds};

/// Reads the input as the format that its first line names, and returns whether it is valid.
pub(crate) fn run(input: &[u8]) -> Option<bool> {
    let (format, body) = split_line(input);
    Some(match format {
        b"saved" => archive(body).and_then(|it| Local::read(&it[..], |name| name == "a:1")).is_ok(),
        b"layer" => archive(body).and_then(|it| filter(&it)).is_ok(),
        // The filter ignores checksums.
        b"tar" => filter(body).is_ok(),
        b"config" => config::parse(body).map(|it| evaluate(&it.runtime)).is_ok(),
        b"schema1" => {
            let manifest = serde_json::from_slice::<schema1::Description>(body);
            manifest.and_then(|it| it.runtime()).is_ok() || schema1::signed(body).is_some()
        }
        _ => return None,
    })
}

fn split_line(input: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

/// Archives members that `|` separates. Each has tar's type flag, a name, a line feed, and its content or link target.
fn archive(members: &[u8]) -> io::Result<Vec<u8>> {
    let mut builder = tar::Builder::new(Vec::new());
    for (kind, member) in members.split(|byte| *byte == b'|').filter_map(<[u8]>::split_first) {
        let ((name, mut content), mut header) = (split_line(member), Header::new_gnu());
        header.set_entry_type(EntryType::new(*kind));
        if matches!(header.entry_type(), EntryType::Link | EntryType::Symlink) {
            header.set_link_name_literal(std::mem::take(&mut content))?;
        }
        // Unlike `set_path`, this allows `..` and absolute paths.
        for (field, byte) in header.as_old_mut().name.iter_mut().zip(name) {
            *field = *byte;
        }
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content)?;
    }
    builder.into_inner()
}

fn filter(layer: &[u8]) -> io::Result<u64> {
    io::copy(&mut pax::PaxFilter::new(layer), &mut io::sink())
}

fn evaluate(runtime: &Runtime) {
    let _ = (runtime.arguments(&[]), runtime.environment().count());
    if let Some(check) = &runtime.healthcheck {
        let _ = check.command();
    }
}

pub(crate) fn seeds() -> Seeds {
    let config = r#"{"rootfs":{"diff_ids":["s:l"]},"config":{"Env":["A=b"],"Volumes":{"/a":{}},"Healthcheck":{"Test":["CMD","a"]}}}"#;
    let saved = r#"[{"Config":"c","Layers":["./a/l"],"RepoTags":["a:1"]}]"#;
    let index =
        r#"{"manifests":[{"digest":"s:i","annotations":{"io.containerd.image.name":"a:1"}}]}"#;
    let platforms = r#"{"manifests":[{"digest":"s:m"},{"digest":"s:m","platform":{"os":"linux","architecture":"amd64","variant":"v2"}}]}"#;
    let manifest = r#"{"config":{"digest":"s:c"},"layers":[{"digest":"s:l"}]}"#;
    let blobs = format!("0blobs/s/i\n{platforms}|0blobs/s/m\n{manifest}|0blobs/s/c\n{config}");
    let legacy =
        r#"{"fsLayers":[{"blobSum":"s:l"}],"history":[{"v1Compatibility":"{\"config\":{}}"}]}"#;
    let signed =
        r#"{"signatures":[{"protected":"eyJmb3JtYXRMZW5ndGgiOjEsImZvcm1hdFRhaWwiOiJDbjAifQ"}]}"#;
    let layer = "xa\n12 path=a\nb\n16 linkpath=a\nb\n22 SCHILY.xattr.a=b\nc\n9 size=1\n|0a\nb|Sc";
    let mut all = seeds::inline(&[
        &format!("saved\n0manifest.json\n{saved}|0c\n{config}|0l\nabc|2a/l\n../l"),
        &format!("saved\n0index.json\n{index}|{blobs}|0l\nabc|1blobs/s/l\nl"),
        &format!("layer\n{layer}"),
        &format!("config\n{config}"),
        &format!("schema1\n{legacy}"),
        &format!("schema1\n{signed}"),
    ]);
    all.push([b"tar\n".to_vec(), archive(layer.as_bytes()).expect("an archive")].concat());
    all
}
