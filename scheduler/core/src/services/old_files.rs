//! Frees space for an upload by deleting the files that only a rollback by several releases needs.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::secrets::{Command, Digest, Event};
use statemachine::Time;

use super::command::Rejection;
use super::secrets::{UPLOAD_GRACE_MS, in_use};
use crate::model::releases::Content;
use crate::model::{Spec, State};

/// Lists the files that may be deleted, by the time of their last use. An upload that still awaits its definition may not.
pub fn reclaimable_files(state: &State, now: Time) -> BTreeMap<Time, Vec<&Digest>> {
    let mut needed: Vec<&Spec> = in_use(state)
        .map(|(_, spec)| spec)
        .chain(state.fallback_contents().flat_map(Content::specs))
        .collect();
    let versions = state.services.values().flat_map(|service| service.versions.values());
    let versions = versions.chain(state.archive.values().map(|archived| &archived.version));
    let mut used_at = BTreeMap::<&str, Time>::new();
    let releases = state.projects.values().flat_map(|history| history.all());
    let of_releases =
        releases.flat_map(|release| release.content.specs().map(|spec| (spec, release.at)));
    for (spec, at) in versions.map(|version| (&*version.spec, version.at)).chain(of_releases) {
        for digest in spec.template.files() {
            used_at.entry(digest).and_modify(|latest| *latest = at.max(*latest)).or_insert(at);
        }
    }
    for service in state.services.values() {
        let deployed =
            service.stable.and_then(|at| service.versions.get(&at)).unwrap_or(&service.current);
        let mut earlier = service.versions.range(..deployed.at).map(|(_, version)| &*version.spec);
        needed.extend(earlier.rfind(|spec| spec.template != deployed.spec.template));
    }
    let needed: BTreeSet<&str> =
        needed.into_iter().flat_map(|spec| spec.template.files()).collect();
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (digest, file) in
        state.platform.secrets.files.iter().filter(|(digest, _)| !needed.contains(&***digest))
    {
        let last_use = used_at.get(&**digest).copied().unwrap_or_default();
        if last_use >= file.uploaded_at || now.since_ms(file.uploaded_at) >= UPLOAD_GRACE_MS {
            found.entry(last_use).or_default().push(digest);
        }
    }
    found
}

/// Decides an upload. If it lacks space, the oldest files of its uploader are deleted first, and then those of others.
pub(super) fn store(
    state: &State,
    now: Time,
    upload: &Command,
    uploader: &str,
) -> Result<Vec<platform_state::Event>, Rejection> {
    let without = |batches: &[Vec<&Digest>]| {
        let (files, mut after): (Vec<Digest>, _) =
            (batches.iter().flatten().copied().cloned().collect(), state.platform.clone());
        let collected = (!files.is_empty()).then(|| {
            platform_state::Event::from(Event::ContentsCollected { values: Vec::new(), files })
        });
        if let Some(event) = &collected {
            after.apply(now, event);
        }
        after
            .decide(now, &upload.clone().into())
            .map(|stored| collected.into_iter().chain(stored).collect::<Vec<_>>())
    };
    let first = without(&[]);
    if !matches!(first, Err(platform_state::Rejection::Conflict(_))) {
        return Ok(first?);
    }
    let is_own = |digest: &&Digest| {
        state.platform.secrets.files.get(*digest).is_some_and(|file| file.is_from(uploader))
    };
    let split = reclaimable_files(state, now)
        .into_values()
        .map(|batch| batch.into_iter().partition::<Vec<_>, _>(is_own));
    let (mut batches, others): (Vec<_>, Vec<_>) = split.unzip();
    batches.extend(others);
    let counts: Vec<usize> = (0..batches.len()).collect();
    Ok(without(&batches[..counts.partition_point(|count| without(&batches[..*count]).is_err())])?)
}
