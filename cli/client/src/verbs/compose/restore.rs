//! `mesolith compose restore`, and its restore of one file.

use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use routes::types::VolumeState;
use scheduler_core::template::{GroupVolume, MountSource, Template, VolumeKind};
use task_tools::Tool;
use task_tools::archive::{Destination, Purpose, Source};

use super::exec::Index;
use super::project::ProjectFlags;
use crate::client::{AgentVolume, Leader};
use crate::say::say;
use crate::verbs::backups::extract::download;
use crate::verbs::backups::restore::RestoreFlags;
use crate::verbs::task_console::Ends;

const NO_VOLUME: &str =
    "the path is in no named volume; for an anonymous one, use `mesolith backup extract`";

/// Replace the project's volumes by a backup, on another host if theirs is lost
#[derive(Debug, Args)]
pub(super) struct Restore {
    #[command(flatten)]
    flags: RestoreFlags,

    /// Only overwrite this file or directory in a running container. Files that the backup lacks stay, and nothing restarts. The
    /// overwritten files are kept for seven days
    #[arg(long, value_name = "SERVICE:PATH", conflicts_with_all = ["lost", "undo", "dry_run"])]
    path: Option<String>,

    /// Leave the project as it is, and start an isolated copy of it with this name on the backup
    #[arg(long, value_name = "NAME", conflicts_with_all = ["lost", "undo", "path"])]
    into: Option<String>,

    #[command(flatten)]
    timeout: super::up::Timeout,
}

impl Restore {
    pub(super) async fn run(
        self,
        leader: &Leader,
        project: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        if let Some(name) = &self.into {
            let restored = super::trial::restore(leader, project, name, &self.flags, self.timeout);
            Box::pin(restored).await.context("cannot restore a copy of the project")
        } else if let Some(argument) = &self.path {
            Box::pin(self.restore_file(leader, project, argument))
                .await
                .context("cannot restore the file")
        } else {
            self.flags
                .run(leader, project.names()?.0.group())
                .await
                .context("cannot restore the volumes")
        }
    }

    async fn restore_file(
        &self,
        leader: &Leader,
        project: &ProjectFlags,
        argument: &str,
    ) -> anyhow::Result<ExitCode> {
        let (service, path) = argument.split_once(':').context("expected SERVICE:PATH")?;
        let parts = components(path);
        ensure!(!parts.contains(&".."), "the path cannot contain '..'");
        let id = project.names()?.0.service(service);
        let template = leader.call(routes::SERVICE.at(&id)).await?.template;
        let (volume, inner) = locate(&template, &parts)?;
        // Its replicas share the volume.
        let replicas = Index::default().select(leader, project, service).await?;
        let has_name = Source { path: inner.clone(), follows_link: false }.name().is_some();
        let wanted = parts.len().saturating_sub(mount_depth(&template, &parts) + 1);
        let (input, parents) =
            download(leader, (&volume, &inner), &self.flags.choice, wanted).await?;
        let (above, archived) =
            parts.split_at(parts.len().saturating_sub(parents + usize::from(has_name)));
        let tool = Tool::Extract(Destination {
            // With the dot, a missing directory is an error, and not the name of the file.
            path: format!("/{}/.", above.join("/")),
            name: archived.first().map(|it| (*it).to_owned()),
            keeps_owners: true,
            purpose: Purpose::Restore { parents },
        });
        let copy = keep(leader, &volume, &inner).await.context("cannot keep the current files")?;
        if let Some(copy) = copy {
            say(&format!(
                "the current files are kept for seven days as the copy {copy:.8}; `--path {argument} --snapshot {copy:.8}` puts them back"
            ));
        }
        let ends = Ends { input, ..Ends::standard()? };
        let code = replicas[0].run_tool(leader, &tool, Some("root"), ends).await?;
        if code == 0 {
            say(&format!("restored {argument}"));
        }
        Ok(code.into())
    }
}

/// Has the agent of a group volume keep a copy of a path in it. Returns the copy's id, unless the path does not exist.
async fn keep(leader: &Leader, name: &str, path: &str) -> anyhow::Result<Option<String>> {
    let mut volumes = leader.call(routes::VOLUMES).await?.volumes.into_iter();
    let volume = volumes.find(|it| {
        it.shared && it.state == VolumeState::InUse && format!("{}/{}", it.service, it.name) == name
    });
    let volume = volume.with_context(|| format!("no task uses the volume {name}"))?;
    let host_path = volume.origin.filter(|_| volume.kind == Some(VolumeKind::HostPath));
    let persistence_id = volume.persistence_id.context("you may not view the volume's role")?;
    let own = AgentVolume {
        leader: leader.clone(),
        agent_id: volume.agent_id,
        role: volume.role,
        persistence_id,
    };
    own.keep(path, host_path.as_deref().unwrap_or_default()).await
}

fn components(path: &str) -> Vec<&str> {
    path.split('/').filter(|it| !["", "."].contains(it)).collect()
}

/// Returns the number of a path's components that belong to its mount point.
fn mount_depth(template: &Template, path: &[&str]) -> usize {
    let mounts = template.containers.iter().flat_map(|it| &it.mounts);
    let points = mounts.map(|it| components(&it.path));
    points.filter(|it| path.starts_with(it)).map(|it| it.len()).max().unwrap_or(0)
}

/// Returns the volume whose backups have the files of a mount.
fn volume_of<'a>(
    template: &'a Template,
    source: &'a MountSource,
) -> anyhow::Result<&'a GroupVolume> {
    let path = match source {
        MountSource::Group(volume) => return Ok(&**volume),
        MountSource::Host(path) if path.starts_with('/') => path,
        _ => bail!("{NO_VOLUME}"),
    };
    let mut mounts = template.containers.iter().flat_map(|it| &it.mounts);
    let saved = mounts.find_map(|mount| match &mount.source {
        MountSource::Group(volume)
            if volume.kind == Some(VolumeKind::HostPath)
                && volume.origin.as_ref() == Some(path) =>
        {
            Some(&**volume)
        }
        _ => None,
    });
    saved.with_context(|| {
        format!("{path} is a host path, and its mount lacks `x-mesolith: {{backup: true}}`")
    })
}

/// Returns the volume that has a container's path, and the path within it. That of a mount point stands for its content.
fn locate(template: &Template, path: &[&str]) -> anyhow::Result<(String, String)> {
    let mounts = || template.containers.iter().flat_map(|it| &it.mounts);
    let within = mounts().filter(|it| path.starts_with(&components(&it.path)));
    let mount = within.max_by_key(|it| components(&it.path).len());
    let mount = mount.context(NO_VOLUME)?;
    let volume = volume_of(template, &mount.source)?;
    ensure!(!mount.read_only, "the service mounts {} read-only", mount.path);
    let is_below = |other: &[&str]| other.len() > path.len() && other.starts_with(path);
    if let Some(other) = mounts().find(|it| is_below(&components(&it.path))) {
        bail!("{} is another mount; name a path that has none below it", other.path);
    }
    let mut inner = components(volume.subpath.as_deref().unwrap_or_default());
    let rest = &path[components(&mount.path).len()..];
    inner.extend(if rest.is_empty() { &["."][..] } else { rest });
    Ok((format!("{}/{}", volume.group, volume.name), inner.join("/")))
}

#[cfg(test)]
mod tests {
    use scheduler_core::template::{Container, Mount};

    use super::*;

    #[test]
    fn a_file_of_a_host_path_is_found_if_that_is_saved() {
        let volume = GroupVolume {
            group: "/shop".into(),
            name: "srv-db.host".into(),
            kind: Some(VolumeKind::HostPath),
            origin: Some("/srv/db".into()),
            ..GroupVolume::default()
        };
        let mount = |path: &str, source: MountSource| Mount {
            path: path.into(),
            source,
            read_only: false,
            mode: None,
            owner: None,
        };
        let mounts = vec![
            mount("/anchor", MountSource::Group(Box::new(volume))),
            mount("/data", MountSource::Host("/srv/db".into())),
            mount("/logs", MountSource::Host("/srv/logs".into())),
        ];
        let containers = vec![Container { mounts, ..Container::default() }];
        let template = Template { containers, ..Template::default() };
        let (name, inner) = locate(&template, &["data", "a", "b"]).expect("it is saved");
        assert_eq!((name.as_str(), inner.as_str()), ("/shop/srv-db.host", "a/b"));
        let error = locate(&template, &["logs", "a"]).expect_err("it is not saved").to_string();
        assert!(error.contains("/srv/logs is a host path"), "{error}");
    }
}
