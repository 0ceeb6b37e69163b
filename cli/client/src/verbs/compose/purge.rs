//! Deletes what a project has apart from its services and jobs. An interrupted run can be repeated.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context;
use compose::Names;
use routes::types::{ErrorCode, ProjectRecords, VolumeState, WipeVolumes};

use super::project::Deployed;
use super::records::Records;
use crate::client::{Leader, ServiceError};
use crate::say::say;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Checks the value of `-p`. An unset variable, as in `$PR` or `shop-$PR`, must not select the production project.
pub(super) fn check_name(given: Option<&str>, names: &Names) -> anyhow::Result<()> {
    let given = given.context("--purge destroys all data of a project; name it with -p")?;
    let trimmed = given.trim_matches(|character: char| !character.is_ascii_alphanumeric());
    anyhow::ensure!(
        trimmed == given,
        "the name '{given}' looks incomplete, and would wipe {}; if you mean that project, pass -p '{trimmed}'",
        names.group()
    );
    Ok(())
}

/// Returns the folder that has only the project's secrets and images. A project that is a whole namespace has none.
pub(super) async fn own_folder(leader: &Leader, names: &Names) -> anyhow::Result<Option<String>> {
    let group = names.group();
    let name = group.trim_start_matches('/');
    let is_namespace = leader
        .call(routes::NAMESPACES)
        .await?
        .namespaces
        .iter()
        .any(|namespace| namespace.name == name);
    Ok((!is_namespace).then(|| format!("{name}/")))
}

/// Reports a deletion. Returns `false` if the object is kept, because another workload uses it.
fn report(object: &str, result: anyhow::Result<()>) -> anyhow::Result<bool> {
    match result {
        Ok(()) => say(&format!("deleted the {object}")),
        Err(error) if ServiceError::is_not_found(&error) => {}
        Err(error) if ServiceError::has(&error, ErrorCode::Conflict) => {
            say(&format!("warning: the {object} is kept: {error}"));
            return Ok(false);
        }
        Err(error) => return Err(error),
    }
    Ok(true)
}

/// Removes the tags that a predicate selects by their `NAME:TAG`. Returns whether none is kept.
pub(super) async fn remove_images(
    leader: &Leader,
    is_meant: impl Fn(&str) -> bool,
) -> anyhow::Result<bool> {
    let images = leader.call(routes::IMAGES).await?.images.into_iter();
    let mut is_complete = true;
    for name in images
        .filter_map(|image| Some(format!("{}:{}", image.name, image.tag?)))
        .filter(|name| is_meant(name))
    {
        is_complete &=
            report(&format!("image {name}"), leader.call(routes::REMOVE_IMAGE.at(&name)).await)?;
    }
    Ok(is_complete)
}

/// Deletes the records, volumes, secrets and images of a project whose workloads are removed.
pub(super) async fn purge(
    leader: &Leader,
    deployed: &Deployed,
    folder: &str,
    timeout: Duration,
) -> anyhow::Result<()> {
    let names = &deployed.names;
    let (group, started) = (names.group(), Instant::now());
    let mut records = Records::read(leader, names).await?;
    let mut has_existed = deployed.services.len() + deployed.jobs.len() > 0
        || records.current != ProjectRecords::default()
        || leader
            .call(routes::IMAGES)
            .await?
            .images
            .iter()
            .any(|image| image.tag.is_some() && image.name.starts_with(folder));
    for service in records.current.homes.clone().keys() {
        records.set_home(service, None).await?;
    }
    records.clear_images().await?;
    // The tasks of its jobs may still be stopping.
    while let Err(error) = leader.call(routes::DELETE_PROJECT.at(&group)).await {
        if !ServiceError::has(&error, ErrorCode::Conflict) || started.elapsed() >= timeout {
            return Err(error);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let (mut is_complete, mut wiped) = (true, BTreeSet::new());
    for volume in leader.call(routes::VOLUMES).await?.volumes {
        let is_own = if volume.shared {
            volume.service == group
        } else {
            names.of_service(&volume.service).is_some()
        };
        if is_own
            && volume.retained
            && volume.state != VolumeState::Destroying
            && wiped.insert(volume.instance.clone())
        {
            let request = routes::WIPE_VOLUMES
                .at(&volume.service)
                .with(&WipeVolumes { instance: Some(volume.instance) });
            is_complete &=
                report(&format!("volume '{}'", volume.name), leader.call(request).await)?;
        }
    }
    for name in leader.call(routes::SECRETS).await?.secrets.into_iter().map(|secret| secret.name) {
        if name.strip_prefix(folder).is_some_and(|rest| !rest.contains('/')) {
            has_existed = true;
            is_complete &= report(
                &format!("secret {name}"),
                leader.call(routes::REMOVE_SECRET.at(&name)).await,
            )?;
        }
    }
    is_complete &= remove_images(leader, |name| name.starts_with(folder)).await?;
    anyhow::ensure!(
        is_complete,
        "other workloads use some of its objects; change those, and repeat the command"
    );
    if has_existed || !wiped.is_empty() {
        say(&format!("deleted the project {group}"));
    } else {
        say(&format!(
            "warning: {group} has no service, job, volume, secret or image; check the name and the namespace"
        ));
    }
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
