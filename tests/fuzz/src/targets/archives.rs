//! Saved images, manifests, layers, the ACLs of archived files, and the archives of sandboxes. The first line names the format.
//!
//! The target builds the tar framing itself, since a mutation would break a checksum.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../../agent/containers/src/images/config.rs"]
mod config;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../agent/containers/src/images/schema1.rs"]
mod schema1;

use std::io;
use std::path::{Component, Path};

use images::pack::Local;
use tar::{EntryType, Header};
use task_tools::attributes::Attributes;
use task_tools::sandbox_archive::{self, Item, MasterRequest};
use task_tools::{pax, tar_entries};

use self::config::Runtime;
use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let (format, body) = split_line(input);
    match format {
        b"saved" => archive(body).and_then(|it| Local::read(&it[..], |name| name == "a:1")).is_ok(),
        b"layer" => archive(body).and_then(|it| filter(&it)).is_ok(),
        // The filter ignores checksums.
        b"tar" => filter(body).is_ok(),
        b"config" => config::parse(body).map(|it| evaluate(&it.runtime)).is_ok(),
        b"schema1" => {
            let manifest = serde_json::from_slice::<schema1::Description>(body);
            manifest.and_then(|it| it.runtime()).is_ok() || schema1::signed(body).is_some()
        }
        b"attributes" => archive(body).and_then(|it| copy_attributes(&it)).is_ok(),
        b"sandboxes" => archive(body).and_then(|it| read_sandboxes(&it)).is_ok(),
        b"selection" => serde_json::from_slice::<MasterRequest>(body)
            .is_ok_and(|it| it.selection.check(it.more_tasks.len() + 1).is_ok()),
        _ => false,
    }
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
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content)?;
    }
    builder.into_inner()
}

fn filter(layer: &[u8]) -> io::Result<u64> {
    io::copy(&mut pax::PaxFilter::new(layer), &mut io::sink())
}

/// Reads the ACLs and extended attributes of each entry, and writes them to another archive.
fn copy_attributes(archive: &[u8]) -> io::Result<()> {
    let mut copy = tar::Builder::new(io::sink());
    tar_entries::each(pax::PaxFilter::new(archive), |entry| {
        let _ = Attributes::of_layer(entry);
        Attributes::of(entry)?.append(&mut entry.header().clone(), &mut copy)
    })
}

/// Reads the response to `job fetch` for two tasks. No path may leave its sandbox.
fn read_sandboxes(archive: &[u8]) -> io::Result<()> {
    const COUNT: usize = 2;
    sandbox_archive::read(archive, COUNT, |position, item| {
        assert!(position < COUNT, "the position is that of a task");
        let path = match item {
            Item::File { path, content, .. } => {
                let _ = io::copy(content, &mut io::sink());
                path
            }
            Item::Omitted(path) => path,
            Item::End(_) => return,
        };
        let is_inside = Path::new(path).components().all(|it| matches!(it, Component::Normal(_)));
        assert!(is_inside, "{path} stays in the sandbox");
    })
}

fn evaluate(runtime: &Runtime) {
    let _ = (runtime.arguments(&[]), runtime.environment().count());
    if let Some(check) = &runtime.healthcheck {
        let _ = check.command();
    }
}

pub(super) fn seeds() -> Seeds {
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
    let attributes = |record: &str| {
        // The length counts its own two digits, a space and a line feed.
        format!("attributes\nxa\n{} {record}\n|0a\nb", record.len() + 4)
    };
    let mut all = seeds::inline(&[
        &attributes("SCHILY.acl.access=user::rw-,user:a:r--:7,group::---,mask::r--,other::---"),
        &attributes("SCHILY.acl.default=user::rw-\ngroup:8:r-x\t#effective:r--\nother::---"),
        &attributes("SCHILY.xattr.system.posix_acl_access=\x02\0\0\0\x02\0\x06\0\x07\0\0\0"),
        &attributes("SCHILY.xattr.user.a=b\nc"),
        &attributes("MESOLITH.xattr64.dXNlci49=YQ=="),
        "sandboxes\n50/d\n|00/d/a\nabc|60/d/a\n|00.json\n{}|La\n1/b|0c\nd|01.json\n{\"missing\":[\"a\"],\"error\":\"b\"}",
        "selection\n{\"moreTasks\":[\"a\"],\"selection\":{\"paths\":[\"\",\"a/b\"],\"skipped\":[\"c\"],\"fileBytesMax\":1}}",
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
