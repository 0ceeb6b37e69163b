//! `mesolith compose restore --into`: starts an isolated copy of a deployed project on one of its backups.

use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use backup::api::Selection;
use compose::Names;
use routes::types::{ChangeProject, DefineGroup, DefineRelease, ReleasePlan, ServiceState};
use scheduler_admission::definition::ServiceDefinition;
use scheduler_core::template::{MountSource, Network, VolumeKind};

use super::inspect::details;
use super::project::{Deployed, ProjectFlags};
use super::releases;
use super::up::Timeout;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::backups::restore::{RestoreFlags, announce, start};
use crate::verbs::backups::transfers::follow;
use crate::verbs::service::{DeployFlags, Submission};

pub(super) async fn restore(
    leader: &Leader,
    project: &ProjectFlags,
    name: &str,
    flags: &RestoreFlags,
    timeout: Timeout,
) -> anyhow::Result<ExitCode> {
    let is_name = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
    ensure!(
        name.chars().all(is_name) && !name.is_empty() && name.trim_matches(['-', '_']) == name,
        "the name must have lowercase letters and digits, with - or _ between them"
    );
    leader.check_supported().await?;
    let (original, names) =
        (project.deployed(leader).await?, Names::new(project.namespace.as_deref(), name));
    let (from, to) = (original.names.group(), names.group());
    check_unused(leader, &from, names).await?;
    let (mut services, jobs) = details(leader, &original).await?;
    services.retain(|it| it.summary.state != ServiceState::Removing);
    ensure!(!services.is_empty(), "{from} has no services to copy");
    let services = services.into_iter().map(|it| {
        let id = it.summary.id;
        isolate(it.spec, (&from, &to)).with_context(|| format!("{id} cannot be isolated"))
    });
    let release =
        DefineRelease { services: services.collect::<Result<_, _>>()?, ..DefineRelease::default() };
    let mut selection =
        Selection { into: Some(to.clone()), dry_run: true, ..flags.choice.select(Some(from)) };
    let _: ReleasePlan = leader
        .call_as(routes::START_RELEASE.at(&to).query("dryRun", &true).with(&release).request)
        .await?;
    for job in jobs {
        say(&format!("the job {} is not copied", job.summary.name));
    }
    if flags.dry_run {
        return start(leader, &selection).await.map(|_| ExitCode::SUCCESS);
    }
    leader.call(routes::RESTORE_VOLUMES.with(&selection)).await?;
    selection.dry_run = false;
    let remedy = format!("`mesolith compose -p {name} down --purge` deletes the copy");
    let code = deploy(leader, &to, &release, &selection, timeout).await;
    match code {
        Ok(code) if code == ExitCode::SUCCESS => {
            say(&format!(
                "{to} runs on the backup, without routes, published ports or connections to the outside"
            ));
        }
        _ => say(&format!("{to} is incomplete")),
    }
    say(&remedy);
    code
}

/// Fails unless the copy is a new project beside the original.
async fn check_unused(leader: &Leader, from: &str, names: Names) -> anyhow::Result<()> {
    let to = names.group();
    let is_within =
        |inner: &str, outer: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
    ensure!(!is_within(from, &to), "{to} has the original; choose another name");
    let is_folder = super::purge::own_folder(leader, &names).await?.is_some();
    ensure!(is_folder, "{to} is a namespace; choose another name");
    let services = leader.call(routes::SERVICES).await?.services;
    let volumes = leader.call(routes::VOLUMES).await?.volumes;
    let ids = services.iter().map(|it| &it.id).chain(volumes.iter().map(|it| &it.service));
    let is_used = ids.into_iter().any(|id| is_within(id, &to))
        || !Deployed::read(leader, names, None).await?.jobs.is_empty();
    ensure!(!is_used, "{to} exists; choose another name");
    Ok(())
}

/// Creates the volumes and fills them before the first instance starts.
async fn deploy(
    leader: &Leader,
    group: &str,
    release: &DefineRelease,
    selection: &Selection,
    timeout: Timeout,
) -> anyhow::Result<ExitCode> {
    let isolation = ChangeProject { isolated: Some(true), ..ChangeProject::default() };
    leader.call(routes::CHANGE_PROJECT.at(group).with(&isolation)).await?;
    let users = release.services.iter().filter(|it| it.template.has_group_volumes());
    let body = DefineGroup { services: users.cloned().map(dormant).collect(), remove: Vec::new() };
    let change = routes::DEFINE_GROUP.at(group).query("origin", &"compose").with(&body);
    let flags = DeployFlags { dry_run: false, force: false, wait: timeout.flags() };
    let code = flags.deploy(leader, &[Submission::new(change)]).await?;
    if code != ExitCode::SUCCESS {
        return Ok(code);
    }
    let started = leader.call(routes::RESTORE_VOLUMES.with(selection)).await?;
    announce(&started);
    follow(leader, &started.transfers).await?;
    let started = leader.call(routes::START_RELEASE.at(group).with(release)).await?;
    releases::follow(leader, group, &started, timeout.flags()).await
}

/// Returns a definition that names the same volumes, and runs nothing.
fn dormant(mut service: ServiceDefinition) -> ServiceDefinition {
    service.instances = Some(0);
    service.dependencies.clear();
    service.lifecycle.waits_for.clear();
    if let Network::Cluster(network) = &mut service.template.network {
        network.joins = None;
    }
    service
}

/// Moves a definition from one group to another, and removes all that connects it to anything outside that group.
fn isolate(
    mut service: ServiceDefinition,
    (from, to): (&str, &str),
) -> anyhow::Result<ServiceDefinition> {
    let rename = |id: &str| Some(format!("{to}/{}", id.strip_prefix(from)?.strip_prefix('/')?));
    service.id = rename(&service.id).context("it is not in the project")?;
    service.dependencies = service.dependencies.iter().filter_map(|it| rename(it)).collect();
    (service.lifecycle.autoscale, service.lifecycle.homes) = (None, None);
    service.lifecycle.failover = None;
    service.template.routes.clear();
    match &mut service.template.network {
        Network::Cluster(network) => {
            let admits = |allowed: &&String| {
                format!("{to}/").starts_with(&format!("{}/", allowed.trim_end_matches('/')))
            };
            if let Some(allowed) = network.allow.iter().find(admits) {
                bail!(
                    "the original allows connections from {allowed}, which includes the copy; narrow its `allow`"
                );
            }
            (network.allow, network.shared, network.published) =
                (Vec::new(), Vec::new(), Vec::new());
            // A sidecar has the network of its owner.
            if network.joins.is_none() {
                (network.private, network.internal) = (true, true);
            }
        }
        Network::Named(networks) if networks.iter().all(|it| it.name == "none") => {}
        _ => bail!("it is not on the cluster network"),
    }
    for container in &mut service.template.containers {
        // The original's backups have this data.
        container.labels.insert(scheduler_core::volumes::units::LABEL.into(), "off".into());
        container.ports.iter_mut().for_each(|port| (port.host, port.service) = (None, None));
        for mount in &mut container.mounts {
            match &mut mount.source {
                MountSource::Group(volume) if volume.kind == Some(VolumeKind::HostPath) => {
                    bail!(
                        "its backups have a host path, which the copy would share with the original"
                    );
                }
                MountSource::Group(volume) => to.clone_into(&mut volume.group),
                MountSource::Host(path) if path.starts_with('/') && !mount.read_only => {
                    bail!("it would write to the host's {path}, like the original");
                }
                MountSource::External(volume) if !mount.read_only => {
                    bail!("it would write to the volume {}, like the original", volume.name);
                }
                _ => {}
            }
        }
    }
    Ok(service)
}
