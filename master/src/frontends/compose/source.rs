//! Seals the source of a release, and opens it for those who may view or edit it.

use compose::Bundle;
use platform_state::Sealed;
use platform_state::projects::{SOURCE_BYTES_MAX, Sources};
use scheduler_api::types::{SourceFile, StoredSource};
use scheduler_api::{Context, Error, Request};
use scheduler_core::model::releases::Release;
use scheduler_core::model::{Path, PathError};

use crate::service::keys;
use crate::service::master::Master;

/// Seals the source of a release. A release does not need it, so a cluster that cannot seal deploys without one.
pub(super) async fn seal(
    (master, term): (&Master, u64),
    project: &Path,
    source: &str,
) -> Option<Sealed> {
    // Sealing it again would give other bytes, so an unchanged project would write to the journal.
    let (machines, context) = (master.committed.machines(), Sources::context(project.as_str()));
    let current = machines.scheduler.projects.get(project).and_then(|history| history.current);
    let stored = current.and_then(|number| {
        machines.scheduler.platform.projects.sources.get(project.as_str(), number)
    });
    if let Some(stored) = stored
        && master.keyring.open(&context, stored).is_ok_and(|text| text[..] == *source.as_bytes())
    {
        return Some(stored.clone());
    }
    let sealed = keys::seal(master, term, &context, source.as_bytes()).await;
    let sealed = sealed.inspect_err(
        |error| tracing::warn!(%project, %error, "cannot store the source of a release"),
    );
    sealed.ok()
}

pub(super) fn project(id: &str) -> Result<Path, Error> {
    id.parse().map_err(|error: PathError| Error::invalid("/id", error.to_string()))
}

/// Opens the source of a release, or of the newest that has reached its deployment.
pub(super) fn open<'a>(
    master: &Master,
    context: Context<'a>,
    project: &Path,
    number: Option<u64>,
) -> Result<(&'a Release, Bundle), Error> {
    let is_meant = |release: &&Release| {
        number.map_or_else(
            || release.content.specs().next().is_some(),
            |number| number == release.number,
        ) && context.may_view_project(project.as_str())
    };
    let (releases, sources) = (
        context.state.releases_of(Some(project)).filter(is_meant),
        &context.state.platform.projects.sources,
    );
    let stored = releases
        .filter_map(|release| Some((release, sources.get(project.as_str(), release.number)?)))
        .last();
    let (release, sealed) = stored.ok_or_else(|| {
        Error::NotFound(format!(
            "{project} has no such stored file; deploy it with `mesolith compose up`"
        ))
    })?;
    let unreadable = |cause: &dyn std::fmt::Display| {
        Error::Conflict(format!("cannot read the file of release {}: {cause}", release.number))
    };
    let plaintext = master
        .keyring
        .open(&Sources::context(project.as_str()), sealed)
        .map_err(|error| unreadable(&error))?;
    Ok((
        release,
        serde_json::from_slice(&plaintext).map_err(|_| unreadable(&"it has an unknown format"))?,
    ))
}

/// Responds to `GET compose/{id}`.
pub(super) fn show(
    master: &Master,
    context: Context<'_>,
    request: &Request,
) -> Result<StoredSource, Error> {
    let project = project(&request.segments()[1..].join("/"))?;
    let number = request.parameters("release").last().map(str::parse).transpose();
    let number = number
        .map_err(|_| Error::BadRequest("Invalid parameter 'release': expected a number".into()))?;
    let (release, bundle) = open(master, context, &project, number)?;
    let redacted = context.authorize_source(&project, release).is_err();
    let mut documents: Vec<_> = bundle.documents.iter().collect();
    documents.sort_by_key(|(path, _)| bundle.files.first() != Some(*path));
    let mut files = Vec::new();
    // Aliases let a short file expand.
    let mut budget = SOURCE_BYTES_MAX;
    for (path, text) in documents {
        let text = if redacted { compose::redact(text) } else { text.clone() };
        let Some(rest) = budget.checked_sub(text.len()) else { break };
        budget = rest;
        files.push(SourceFile { name: bundle.shown(path).into(), text });
    }
    Ok(StoredSource {
        release: release.number,
        namespace: project.parent().and_then(|parent| parent.segments().next().map(str::to_owned)),
        name: bundle.name,
        files,
        variables: bundle.variables.into_keys().collect(),
        redacted,
        strict: bundle.is_strict,
    })
}
