//! The flags `--values` and `--workdir` of `job run`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use platform_state::secrets::FILE_BYTES_MAX;
use scheduler_admission::definition::JobDefinition;
use scheduler_core::template::{Command, Container, Flag, Parameter};

use crate::verbs::definitions::files::Files;

/// Where the values are mounted in the sandbox.
const VALUES_PATH: &str = ".mesolith-values";
const LINE_BYTES_MAX: usize = 64 << 10;

/// What each task of a job starts with.
#[derive(Debug, Args)]
pub(super) struct InputFlags {
    /// Run one task per line of this local file; each gets its line in `MESOLITH_JOB_VALUE`
    #[arg(long, value_name = "FILE", conflicts_with = "count")]
    values: Option<PathBuf>,

    /// Working directory; a relative one is in the sandbox [default: the image's, or else the sandbox]
    #[arg(long, short, value_name = "DIR")]
    workdir: Option<String>,
}

impl InputFlags {
    /// Adds the flags to a job, and the values to the files to upload.
    pub(super) fn add_to(&self, job: &mut JobDefinition, files: &mut Files) -> anyhow::Result<()> {
        let Some(container) = job.template.containers.first_mut() else { return Ok(()) };
        if let Some(path) = &self.values {
            let text = read_values(path)
                .with_context(|| format!("cannot use the values in {}", path.display()))?;
            (job.count, job.values) =
                (Some(text.lines().count() as u32), Some(VALUES_PATH.to_owned()));
            container.mounts.push(files.add_content(text.into_bytes(), VALUES_PATH, 0o444));
        }
        self.workdir.as_deref().map_or(Ok(()), |directory| enter(container, directory))
    }
}

fn read_values(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() <= FILE_BYTES_MAX, "the file exceeds {} MiB", FILE_BYTES_MAX >> 20);
    let mut text = protocol::text_file::decode(&bytes)?;
    let last = text.trim_end().len();
    ensure!(last > 0, "the file is empty");
    // The last value keeps its own trailing spaces.
    text.truncate(text[last..].find('\n').map_or(text.len(), |length| last + length));
    text.push('\n');
    if let Some(index) = text.lines().position(|line| line.len() > LINE_BYTES_MAX) {
        bail!("line {} exceeds 64 KiB", index + 1);
    }
    Ok(text)
}

fn enter(container: &mut Container, directory: &str) -> anyhow::Result<()> {
    let is_absolute = directory.starts_with('/');
    match (&mut container.image, &mut container.command) {
        (Some(image), _) if is_absolute => {
            image.parameters.push(Parameter::of(Flag::Workdir, directory));
        }
        (_, Command::Shell(text)) => {
            let base = if is_absolute { "" } else { "\"$MESOS_SANDBOX\"/" };
            *text = format!("cd {base}{} || exit; {text}", shlex::try_quote(directory)?);
        }
        _ => bail!(
            "a relative --workdir requires a command; by default, the sandbox is /mnt/mesos/sandbox"
        ),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_trailing_blank_lines_do_not_change_the_values() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let read = |text: &str| {
            std::fs::write(&file, text).expect("written");
            read_values(file.path()).ok()
        };
        for text in ["a\n\nb ", "a\n\nb \n", "a\n\nb \n\n \t\n", "a\r\rb \r\r", "a\r\n\r\nb \r\n"] {
            assert_eq!(read(text).as_deref(), Some("a\n\nb \n"), "{text:?}");
        }
        assert_eq!(read("\n \n"), None);
    }
}
