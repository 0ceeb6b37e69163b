//! Reads one file or directory of a snapshot, as an archive with the layout of `docker cp`.

use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use tar::{Archive, Builder, EntryType, Header};
use task_tools::attributes::Attributes;
use task_tools::pax::PaxFilter;

use super::{Node, Repository};
use crate::pipe::Pipe;
use crate::program::{Running, Watch};

/// The bits of setuid, setgid and sticky in Go's file mode, each with its bit in Unix.
const SPECIAL_BITS: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

impl Node {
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

    fn append(
        &self,
        name: &Path,
        content: impl Read,
        archive: &mut Builder<&mut dyn Write>,
    ) -> io::Result<()> {
        let mut header = self.header();
        self.attributes()?.append(&mut header, archive)?;
        archive.append_data(&mut header, name, content)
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
    /// Writes the last of some [nodes](Self::nodes) as an archive, below entries for the others. With `is_content`, its one
    /// node is the archive's root. The archive has its end marker only if restic has read all of it.
    pub fn archive(
        &self,
        (snapshot, nodes): (&str, &[Node]),
        is_content: bool,
        output: &mut dyn Write,
        watch: Watch<'_>,
    ) -> io::Result<()> {
        let node = nodes.last().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = self.command(&["dump", "--no-lock", "--", snapshot, &node.path]);
        let (mut input, stdout) = Pipe::open(&mut *watch)?;
        let running = Running::start("restic", command.stdout(stdout))?;
        drop(command);
        // Dropping it would add the end marker after a failure too.
        let (mut archive, mut name) = (ManuallyDrop::new(Builder::new(output)), PathBuf::new());
        for each in nodes {
            name.push(if is_content { "." } else { each.path.rsplit('/').next().unwrap_or(".") });
            if each.is_directory() {
                each.append(&name, io::empty(), &mut archive)?;
            }
        }
        if node.is_file() {
            let mut content = (&mut input).take(node.size);
            node.append(&name, &mut content, &mut archive)?;
            if content.limit() > 0 {
                running.finish(&[], watch)?;
                return Err(io::Error::other("restic has returned only a part of the file"));
            }
        } else {
            rename(
                &mut input,
                (Path::new(node.path.trim_start_matches('/')), &name),
                &mut archive,
            )?;
        }
        io::copy(&mut input, &mut io::sink())?;
        running.finish(&[], watch)?;
        archive.finish()
    }

    /// Returns the first path of a snapshot that has an ACL or an extended attribute. It reads all content up to there.
    pub fn first_with_attributes(
        &self,
        snapshot: &str,
        watch: Watch<'_>,
    ) -> io::Result<Option<PathBuf>> {
        let mut command = self.command(&["dump", "--no-lock", "--", snapshot, "/"]);
        let (mut input, stdout) = Pipe::open(&mut *watch)?;
        let running = Running::start("restic", command.stdout(stdout))?;
        drop(command);
        for entry in Archive::new(PaxFilter::new(&mut input)).entries()? {
            let mut entry = entry?;
            if !Attributes::of(&mut entry)?.is_empty() {
                return Ok(Some(entry.path()?.into_owned()));
            }
        }
        io::copy(&mut input, &mut io::sink())?;
        running.finish(&[], watch).map(|()| None)
    }
}

/// Copies the entries below the directory `from` of an archive into the directory `to` of another.
fn rename(
    input: impl Read,
    (from, to): (&Path, &Path),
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
        let attributes = Attributes::of(&mut entry)?;
        let (original, name, mut header) = (entry.header(), to.join(inner), Header::new_gnu());
        header.set_entry_type(original.entry_type());
        header.set_mode(original.mode()?);
        header.set_uid(original.uid()?);
        header.set_gid(original.gid()?);
        header.set_mtime(original.mtime().unwrap_or(0));
        header.set_size(entry.size());
        attributes.append(&mut header, output)?;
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
