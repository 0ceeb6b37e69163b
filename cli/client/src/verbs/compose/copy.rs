//! `mesolith compose cp`: copies files between this host and a running container.

use std::io;
use std::os::fd::OwnedFd;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use task_tools::Tool;
use task_tools::archive::{Destination, Purpose, Source};
use tokio::task::spawn_blocking;

use super::exec::{Index, Replica};
use super::project::ProjectFlags;
use crate::client::Leader;
use crate::exit;
use crate::verbs::task_console::Ends;

/// Stands for a tar archive on stdin or stdout.
const STREAM: &str = "-";

/// Copy a file or directory from one running container of a service, or into all of them
///
/// A destination that is a directory receives the source under its name; a source that ends with /. stands for its content.
#[derive(Debug, Args)]
pub(super) struct Cp {
    /// `SERVICE:PATH`, a local path, or - for a tar archive on stdin
    #[arg(value_name = "SOURCE")]
    source: String,

    /// `SERVICE:PATH`, a local path, or - for a tar archive on stdout
    #[arg(value_name = "DESTINATION")]
    destination: String,

    /// Keep the owners of the files on this host too, as a copy into a container does
    #[arg(long, short)]
    archive: bool,

    /// If the source is a symlink, copy its target
    #[arg(long, short = 'L')]
    follow_link: bool,

    /// Read and write in the container as this user of the image
    #[arg(long, short, value_name = "USER[:GROUP]", default_value = "root")]
    user: String,

    #[command(flatten)]
    index: Index,
}

/// Returns the service that an argument names, and its path. A path in a container starts from the root.
fn split(argument: &str) -> (Option<&str>, String) {
    match argument.split_once(':').filter(|(it, _)| !it.starts_with('.') && !it.contains('/')) {
        Some((service, path)) => (Some(service), format!("/{}", path.trim_start_matches('/'))),
        None => (None, argument.to_owned()),
    }
}

impl Cp {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        ensure!(
            [&self.source, &self.destination].iter().all(|it| !it.is_empty() && !it.ends_with(':')),
            "a path is empty"
        );
        let ((from, path), (to, target)) = (split(&self.source), split(&self.destination));
        let source = Source { path, follows_link: self.follow_link };
        let name = source.name().filter(|_| source.path != STREAM);
        let keeps_owners = self.archive || to.is_some();
        let destination = Destination { path: target, name, keeps_owners, purpose: Purpose::Copy };
        match (from, to) {
            (Some(service), None) => {
                let replicas = self.index.select(leader, flags, service).await?;
                Ok(self.download(leader, &replicas[0], source, destination).await?.into())
            }
            (None, Some(service)) => {
                let replicas = self.index.select(leader, flags, service).await?;
                ensure!(
                    source.path != STREAM || replicas.len() == 1,
                    "stdin can be copied to only one container; pass --index"
                );
                for replica in &replicas {
                    let code =
                        self.upload(leader, replica, source.clone(), destination.clone()).await?;
                    if code != 0 {
                        return Ok(code.into());
                    }
                }
                Ok(ExitCode::SUCCESS)
            }
            _ => bail!("exactly one of the paths must have the form SERVICE:PATH"),
        }
    }

    async fn download(
        &self,
        leader: &Leader,
        replica: &Replica,
        source: Source,
        destination: Destination,
    ) -> anyhow::Result<u8> {
        let (tool, mut ends) = (Tool::Archive(source), Ends::standard()?);
        if destination.path == STREAM {
            return replica.run_tool(leader, &tool, Some(&self.user), ends).await;
        }
        let (mut reader, writer) = io::pipe()?;
        ends.output = OwnedFd::from(writer).into();
        let extraction = spawn_blocking(move || destination.extract(&mut reader));
        let code = replica.run_tool(leader, &tool, Some(&self.user), ends).await?;
        let extracted = extraction.await?;
        // After any other failure, the archive is truncated, and the cause was printed.
        if code == 0 || code == exit::CLOSED_PIPE {
            extracted?;
        }
        Ok(code)
    }

    async fn upload(
        &self,
        leader: &Leader,
        replica: &Replica,
        source: Source,
        destination: Destination,
    ) -> anyhow::Result<u8> {
        let (tool, mut ends) = (Tool::Extract(destination), Ends::standard()?);
        if source.path != STREAM {
            std::fs::symlink_metadata(&source.path)
                .with_context(|| format!("cannot read {}", source.path))?;
        }
        let (reader, mut writer) = io::pipe()?;
        ends.input = OwnedFd::from(reader).into();
        let archiving = spawn_blocking(move || -> io::Result<()> {
            if source.path == STREAM {
                return io::copy(&mut images::decompress(io::stdin())?, &mut writer).map(drop);
            }
            source.write(&mut writer)
        });
        let code = replica.run_tool(leader, &tool, Some(&self.user), ends).await?;
        // It blocks or finds a broken pipe if the container has stopped reading.
        if (code == 0 || archiving.is_finished())
            && let Err(error) = archiving.await?
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(error.into());
        }
        Ok(code)
    }
}
