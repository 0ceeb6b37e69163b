//! Reads one file or directory of a snapshot, as an archive with the layout of `docker cp`.

use std::io::{self, BufRead, Read, Write};
use std::mem::ManuallyDrop;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde::Deserialize;
use tar::{Archive, Builder, EntryType, Header};
use task_tools::attributes::Attributes;
use task_tools::pax::PaxFilter;

use super::Repository;
use crate::pipe::Pipe;
use crate::program::{Running, Watch};

/// The bits of setuid, setgid and sticky in Go's file mode, each with its bit in Unix.
const SPECIAL_BITS: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

/// An entry of a snapshot, as `restic ls` describes it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Node {
    path: String,
    #[serde(rename = "type")]
    kind: String,
    mode: u32,
    uid: u64,
    gid: u64,
    size: u64,
    mtime: String,
}

impl Node {
    pub fn is_directory(&self) -> bool {
        self.kind == "dir"
    }

    pub fn is_file(&self) -> bool {
        self.kind == "file"
    }

    fn header(&self) -> Header {
        let special = SPECIAL_BITS.iter().filter(|(go, _)| self.mode & go != 0);
        let mut header = Header::new_gnu();
        header.set_entry_type(if self.is_file() {
            EntryType::Regular
        } else {
            EntryType::Directory
        });
        header.set_mode(special.fold(self.mode & 0o777, |mode, (_, unix)| mode | unix));
        header.set_uid(self.uid);
        header.set_gid(self.gid);
        header.set_size(if self.is_file() { self.size } else { 0 });
        header.set_mtime(seconds(&self.mtime).unwrap_or(0));
        header
    }
}

/// Parses a time of RFC 3339, which restic writes in the zone of the host that took the backup.
fn seconds(text: &str) -> Option<u64> {
    let local = humantime::parse_rfc3339_weak(text.get(..19)?).ok()?;
    let local = local.duration_since(UNIX_EPOCH).ok()?.as_secs();
    let zone = text.get(19..)?;
    let Some((hours, minutes)) = zone.split_once(['+', '-']).and_then(|it| it.1.split_once(':'))
    else {
        return Some(local);
    };
    let offset =
        u64::from(hours.parse::<u8>().ok()?) * 3600 + u64::from(minutes.parse::<u8>().ok()?) * 60;
    if zone.contains('+') { local.checked_sub(offset) } else { local.checked_add(offset) }
}

impl Repository {
    /// Looks up an absolute path of a snapshot. It follows no symlink.
    pub fn node(&self, snapshot: &str, path: &str, watch: Watch<'_>) -> io::Result<Option<Node>> {
        let arguments = ["ls", "--no-lock", "--json", "--", snapshot, path];
        let output = self.output(&arguments, |it| it.finish(&[], watch))?;
        // Some versions only warn of a missing snapshot.
        if output.metadata()?.len() == 0 {
            return Err(io::Error::other(format!("the repository lacks snapshot {snapshot}")));
        }
        for line in io::BufReader::new(output).lines() {
            let node: Node = serde_json::from_str(&line?)?;
            if node.path == path {
                return Ok(Some(node));
            }
        }
        Ok(None)
    }

    /// Writes a file or directory as an archive whose top entry is `name`. The empty name stands for a directory's content.
    /// The archive has its end marker only if restic has read all of it. With the `attributes` of the top entry, the other entries
    /// have theirs too.
    pub fn archive(
        &self,
        (snapshot, node): (&str, &Node),
        (name, attributes): (&str, Option<&Attributes>),
        output: &mut dyn Write,
        watch: Watch<'_>,
    ) -> io::Result<()> {
        let mut command = self.command(&["dump", "--no-lock", "--", snapshot, &node.path]);
        let (mut input, stdout) = Pipe::open(&mut *watch)?;
        let running = Running::start("restic", command.stdout(stdout))?;
        drop(command);
        // Dropping it would add the end marker after a failure too.
        let mut archive = ManuallyDrop::new(Builder::new(output));
        if let Some(attributes) = attributes.filter(|_| !name.is_empty()) {
            attributes.append(&mut *archive)?;
        }
        if node.is_file() {
            let mut content = (&mut input).take(node.size);
            archive.append_data(&mut node.header(), name, &mut content)?;
            if content.limit() > 0 {
                running.finish(&[], watch)?;
                return Err(io::Error::other("restic has returned only a part of the file"));
            }
        } else {
            if !name.is_empty() {
                archive.append_data(&mut node.header(), name, io::empty())?;
            }
            let names = (Path::new(node.path.trim_start_matches('/')), Path::new(name));
            rename(&mut input, names, attributes.is_some(), &mut archive)?;
        }
        io::copy(&mut input, &mut io::sink())?;
        running.finish(&[], watch)?;
        archive.finish()
    }
}

/// Copies the entries below the directory `from` of an archive into the directory `to` of another.
fn rename(
    input: impl Read,
    (from, to): (&Path, &Path),
    has_attributes: bool,
    output: &mut Builder<&mut dyn Write>,
) -> io::Result<()> {
    for entry in Archive::new(PaxFilter::new(input)).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let inner = path.strip_prefix("/").unwrap_or(&path).strip_prefix(from);
        let inner = inner.map_err(|_| io::Error::other("restic has returned another directory"))?;
        if inner.as_os_str().is_empty() {
            continue;
        }
        if has_attributes {
            Attributes::of(&mut entry)?.append(output)?;
        }
        let (original, name, mut header) = (entry.header(), to.join(inner), Header::new_gnu());
        header.set_entry_type(original.entry_type());
        header.set_mode(original.mode()?);
        header.set_uid(original.uid()?);
        header.set_gid(original.gid()?);
        header.set_mtime(original.mtime().unwrap_or(0));
        header.set_size(entry.size());
        match entry.link_name()?.map(std::borrow::Cow::into_owned) {
            None => output.append_data(&mut header, &name, &mut entry)?,
            Some(target) => {
                match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                    Ok(()) => output.append_data(&mut header, &name, io::empty())?,
                    Err(_) => output.append_link(&mut header, &name, &target)?,
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::seconds;

    #[test]
    fn a_time_is_read_in_any_zone() {
        for text in
            ["1970-01-01T02:00:00.5Z", "1970-01-01T03:30:00+01:30", "1970-01-01T01:00:00.25-01:00"]
        {
            assert_eq!(seconds(text), Some(7200), "{text}");
        }
        assert_eq!(seconds("soon"), None);
    }
}
