//! `mesolith compose down` and `rm`: remove a project, or some of its services.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use compose::Names;
use images::pack::cluster_name;
use routes::types::{Declared, RemovalScope, RemoveProject, RemovedImages, RemovedVolumes};

use super::checkout;
use super::control::GracePeriod;
use super::project::ProjectFlags;
use super::up::Timeout;
use crate::client::Leader;
use crate::verbs::operation;

/// Stop and remove the services and jobs of the project, and keep their volumes
///
/// The removal is one operation, which continues after Ctrl-C. It destroys nothing if the project is deployed again meanwhile.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Down {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Also destroy their named and anonymous volumes; external ones and those of local paths are kept
    #[arg(long, short)]
    volumes: bool,

    /// Also remove the project's services and jobs that the files lack
    #[arg(long)]
    remove_orphans: bool,

    /// Also remove the project's builds: `local` those without an `image` name, and `all` every one, and the digests that `pull` has
    /// recorded
    #[arg(long, value_name = "IMAGES", value_parser = ["local", "all"], conflicts_with = "services")]
    rmi: Option<String>,

    /// Delete all of the project that -p names: orphans, every volume, secrets, images, host names and records
    #[arg(long, conflicts_with_all = ["services", "rmi"])]
    purge: bool,

    /// Print what would stop, and which volumes would be destroyed or kept, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    grace: GracePeriod,
}

/// Remove stopped services, and keep their volumes
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Rm {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Also stop and remove those that run
    #[arg(long, short)]
    stop: bool,

    /// Also destroy their anonymous volumes; requires --force
    #[arg(long, short, requires = "force")]
    volumes: bool,

    /// Confirm the removal; without --volumes, it needs no confirmation
    #[arg(long, short)]
    force: bool,

    /// Print what would be removed, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    timeout: Timeout,
}

impl Rm {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let request = RemoveProject {
            services: self.services,
            scope: if self.stop { RemovalScope::Services } else { RemovalScope::StoppedServices },
            volumes: (self.volumes && self.force).then_some(RemovedVolumes::Anonymous),
            ..RemoveProject::default()
        };
        Box::pin(remove(leader, flags, request, (self.dry_run, self.timeout))).await
    }
}

impl Down {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let images =
            |scope: String| if scope == "all" { RemovedImages::All } else { RemovedImages::Local };
        let request = RemoveProject {
            services: self.services,
            scope: if self.purge { RemovalScope::Everything } else { RemovalScope::Workloads },
            remove_orphans: self.remove_orphans,
            volumes: self.volumes.then_some(RemovedVolumes::Own),
            images: self.rmi.map(images),
            timeout: self.grace.seconds,
            ..RemoveProject::default()
        };
        Box::pin(remove(leader, flags, request, (self.dry_run, self.timeout))).await
    }
}

/// Adds what the files declare to a request, submits it, and follows the operation.
async fn remove(
    leader: &Leader,
    flags: &ProjectFlags,
    mut request: RemoveProject,
    (is_dry_run, timeout): (bool, Timeout),
) -> anyhow::Result<ExitCode> {
    let (names, _) = flags.names()?;
    let (group, given) = (names.group(), flags.given_name());
    if request.scope == RemovalScope::Everything || request.volumes.is_some() && given.is_some() {
        check_name(given, &names)?;
    }
    leader.check_supported().await?;
    let on_cluster = |name: &String| names.service(name)[group.len() + 1..].to_owned();
    request.services = request.services.iter().map(on_cluster).collect();
    request.name = given.map(str::to_owned);
    if let Some(project) = flags.load_if_any()? {
        let services = project.service_names.iter().map(on_cluster).collect();
        let mut declared = Declared { services, ..Declared::default() };
        if request.volumes == Some(RemovedVolumes::Own) {
            let existing =
                compose::Existing::of_volumes(&leader.call(routes::VOLUMES).await?.volumes, &group);
            let own = existing.volumes.keys().filter(|name| existing.is_declared(&project, name));
            declared.volumes = own.cloned().collect();
        }
        for build in request.images.iter().flat_map(|_| project.builds().0) {
            let list =
                if build.is_named { &mut declared.named_builds } else { &mut declared.builds };
            list.push(cluster_name(&build.image, Some(group.trim_start_matches('/'))));
        }
        request.declared = Some(declared);
    }
    let submission = checkout::attach(routes::REMOVE_PROJECT.at(&group).with(&request), flags);
    if is_dry_run {
        operation::dry_run(leader, submission).await?;
    } else {
        let id = leader.call(submission).await?.operation;
        operation::follow_within(leader, &id, None, timeout.duration()).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Checks the value of `-p`. An unset variable, as in `$PR` or `shop-$PR`, must not select the production project.
fn check_name(given: Option<&str>, names: &Names) -> anyhow::Result<()> {
    let given = given.context("--purge destroys all data of a project; name it with -p")?;
    let trimmed = given.trim_matches(|character: char| !character.is_ascii_alphanumeric());
    anyhow::ensure!(
        trimmed == given,
        "the name '{given}' looks incomplete, and would wipe {}; if you mean that project, pass -p '{trimmed}'",
        names.group()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Names, check_name};

    #[test]
    fn a_name_with_an_unset_variable_is_rejected() {
        let accepts = |name: &str| check_name(Some(name), &Names::new(Some("team"), name)).is_ok();
        assert!(["shop", "shop-7", "my_shop"].into_iter().all(accepts));
        assert!(!["shop-", "shop_", "-shop", "shop/"].into_iter().any(accepts));
    }
}
