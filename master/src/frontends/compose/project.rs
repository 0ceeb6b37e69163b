//! Translates a pasted Compose file to what the typed API takes. It reads no file and no variable of the master.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use bytes::Bytes;
use compose::{
    Definition, Diagnostic, Existing, Input, Names, Place, Project, Source, Target, Workload,
};
use scheduler_api::types::{ComposeFile, DefineRelease, Volumes};
use scheduler_api::{Api, Context, Error, Request};
use scheduler_core::model::Path;
use scheduler_core::template::{Mount, MountSource};
use serde_json::json;

use super::edit::Base;
use super::plaintext::Plaintext;
use crate::service::master::Master;

/// The maximum number of errors in a response.
const ERRORS_MAX: usize = 50;
/// The permissions of a config.
const CONTENT_MODE: u32 = 0o444;

/// A translated project.
pub(super) struct Translated {
    pub(super) group: Path,
    /// It lacks `plaintext`.
    pub(super) release: DefineRelease,
    pub(super) plaintext: Plaintext,
    pub(super) workloads: Vec<Workload>,
    /// The file's services, also those of inactive profiles. They may share volumes.
    pub(super) declared: Vec<String>,
    /// By digest.
    pub(super) files: BTreeMap<String, Bytes>,
    pub(super) warnings: Vec<String>,
}

fn invalid(errors: &[Diagnostic]) -> Error {
    let lines: Vec<String> = errors.iter().take(ERRORS_MAX).map(ToString::to_string).collect();
    Error::BadRequest(lines.join("\n"))
}

fn content(source: &Source, place: &Place) -> Result<Bytes, Error> {
    match source {
        Source::Content(text) => Ok(text.clone().into()),
        Source::Path(path) => {
            Err(invalid(&[place.report(format!("it needs {path}; use `mesolith compose up`"))]))
        }
    }
}

fn parse(body: &[u8]) -> Result<ComposeFile, Error> {
    let bytes_max = routes::COMPOSE.route().bytes_max;
    if body.len() > bytes_max {
        let limit = bytes_max >> 20;
        return Err(Error::BadRequest(format!(
            "the request exceeds {limit} MiB; use `mesolith compose up`"
        )));
    }
    serde_json::from_slice(body)
        .map_err(|error| Error::BadRequest(format!("Invalid JSON: {error}")))
}

fn load(pasted: &ComposeFile, base: Option<&Base<'_>>) -> Result<Project, Error> {
    let loaded = match base {
        Some(base) => Project::from_bundle(&base.bundle, &pasted.variables),
        None => Project::from_text(&pasted.file, pasted.name.clone(), &pasted.variables),
    };
    let project = loaded.map_err(|error| invalid(&[error]))?;
    base.map_or(Ok(()), |base| base.check_name(&project))?;
    project
        .service_names
        .iter()
        .filter(|_| base.is_none())
        .try_for_each(|name| reject_build(&project, name))?;
    Ok(project)
}

fn reject_build(project: &Project, service: &str) -> Result<(), Error> {
    let cause = "a master builds no images; name an `image` instead, or use `mesolith compose up`";
    let build = project.model.get("services").and_then(|all| all.get(service)?.get("build"));
    build.map_or(Ok(()), |build| Err(invalid(&[build.place.report(cause)])))
}

/// Returns the values of the secrets to store. Those that the edited release had keep their value.
fn secrets(
    (master, context): (&Master, Context<'_>),
    project: &Project,
    names: &Names,
    base: Option<&Base<'_>>,
    all: &[compose::Secret],
) -> Result<BTreeMap<String, Bytes>, Error> {
    let entries = project.model.entries_of("secrets");
    let kept = entries.filter(|&(key, entry)| {
        base.is_some_and(|base| base.bundle.has(Input::Secret { key, entry }))
    });
    let kept: BTreeSet<String> = kept.map(|(key, _)| names.secret(key)).collect();
    let given = all.iter().filter(|secret| {
        matches!(secret.source, Source::Content(_)) || !kept.contains(&secret.name)
    });
    let given =
        given.map(|secret| Ok((secret.name.clone(), content(&secret.source, &secret.place)?)));
    let earlier =
        kept.iter().filter_map(|name| Some((name.clone(), base?.secret(master, context, name)?)));
    earlier.map(Ok).chain(given).collect()
}

/// Returns the project's volumes and mounts that the principal may view.
fn existing(context: Context<'_>, names: &Names) -> Existing {
    let read = |path: String| {
        scheduler_api::read(context, Api::Workloads, Request { path, ..Request::default() }).body
    };
    let Volumes { volumes, .. } =
        serde_json::from_slice(&read("volumes".into())).unwrap_or_default();
    let mut existing = Existing::of_volumes(&volumes, &names.group());
    existing.sends_plaintext =
        context.state.platform.network.settings.is_none_or(|it| !it.is_encrypted);
    for it in context.state.services.values() {
        if !it.is_removed
            && names.of_service(it.id.as_str()).is_some()
            && context.may_view_service(it)
        {
            let host = it.instances.values().next().map(|it| context.hostname(it.agent));
            let spec = &it.current.spec;
            existing.add(it.id.as_str(), &spec.template, host);
            let hosts = it.instances.values().map(|it| context.hostname(it.agent));
            existing.homes.extend(compose::Home::of(
                it.id.as_str(),
                (&spec.template, &spec.lifecycle),
                hosts,
            ));
        }
    }
    let records = serde_json::from_slice(&read(format!("projects{}", names.group())));
    existing.add_removed(names, records.unwrap_or_default(), &volumes);
    for it in context.state.jobs.values() {
        if !it.is_removed && names.of_job(&it.name).is_some() && context.may_view_job(it) {
            existing.add(&it.name, &it.spec.task.template, None);
        }
    }
    existing
}

/// Mounts the inline configs of a workload, and adds their contents to `files`.
fn mount_configs(
    workload: &mut Workload,
    base: Option<&Base<'_>>,
    files: &mut BTreeMap<String, Bytes>,
) -> Result<(), Error> {
    let (name, id) = (workload.name.clone(), workload.id.clone());
    workload.mount_uploads(|upload| {
        if let Source::Path(path) = &upload.source
            && let Some(mount) = base.and_then(|base| base.upload(&name, &id, path, upload))
        {
            return Ok(mount);
        }
        let content = content(&upload.source, &upload.place)?;
        let (path, digest) = (upload.target.clone(), pki::fingerprint(&content));
        files.insert(digest.clone(), content);
        let source = MountSource::File(digest);
        Ok(Mount { path, source, read_only: true, mode: Some(CONTENT_MODE), owner: None })
    })
}

/// Gives the workloads their files and images, and returns the files to upload.
fn complete(
    project: &Project,
    base: Option<&Base<'_>>,
    workloads: &mut [Workload],
) -> Result<BTreeMap<String, Bytes>, Error> {
    let mut files = BTreeMap::new();
    for workload in workloads {
        mount_configs(workload, base, &mut files)?;
        if !base.is_some_and(|base| base.reuse_image(project, workload)) {
            reject_build(project, &workload.name)?;
        }
        let is_pushed = |name: &str| platform_state::images::Reference::of_image(name).is_some();
        workload.check_pull_policy(is_pushed).map_err(|error| invalid(&[error]))?;
    }
    Ok(files)
}

/// Lists the services and the jobs to remove. Without `removes_orphans`, it warns of those that the file lacks instead.
fn obsolete(
    context: Context<'_>,
    (project, names, workloads): (&Project, &Names, &[Workload]),
    removes_orphans: bool,
    warnings: &mut Vec<String>,
) -> (Vec<String>, Vec<String>) {
    let mut is_obsolete = |id: &String| {
        let is_orphan = names.is_orphan(&project.service_names, id);
        if is_orphan && !removes_orphans {
            warnings.push(format!("the file has no service for {id}, which keeps running"));
        }
        is_orphan && removes_orphans || workloads.iter().any(|own| own.replaces(names, id))
    };
    let services = context.state.services.values().filter(|it| {
        !it.is_removed && names.of_service(it.id.as_str()).is_some() && context.may_view_service(it)
    });
    let jobs = context.state.jobs.values();
    let jobs = jobs.filter(|it| {
        !it.is_removed && names.of_job(&it.name).is_some() && context.may_view_job(it)
    });
    (
        services.map(|it| it.id.to_string()).filter(&mut is_obsolete).collect(),
        jobs.map(|it| it.name.to_string()).filter(is_obsolete).collect(),
    )
}

impl Translated {
    pub(super) fn of(
        master: &Master,
        context: Context<'_>,
        body: &[u8],
        client: Weak<()>,
    ) -> Result<Self, Error> {
        scheduler_api::authorize_any_change(context)?;
        let pasted = parse(body)?;
        let base = Base::of(master, context, &pasted)?;
        let (project, base) = (load(&pasted, base.as_ref())?, base.as_ref());
        let names = Names::new(pasted.namespace.as_deref(), &project.name);
        let mut target = Target {
            client: Some(client),
            namespace: pasted.namespace,
            existing: existing(context, &names),
            is_lenient: base.is_some_and(|base| base.is_lenient),
            ..Target::default()
        };
        if let Some(base) = base {
            base.add_mounts(context, &mut target.existing);
        }
        let mut application = project.translate(&target).map_err(|it| invalid(&it))?;
        let files = complete(&project, base, &mut application.workloads)?;
        let secrets = secrets((master, context), &project, &names, base, &application.secrets)?;
        let diagnostics = project.warnings.iter().chain(&application.warnings);
        let mut warnings: Vec<String> =
            diagnostics.chain(&application.notes).map(ToString::to_string).collect();
        let (workloads, group) = (application.workloads, super::source::project(&names.group())?);
        context.authorize_releases(&group)?;
        let (remove, remove_jobs) =
            obsolete(context, (&project, &names, &workloads), pasted.remove_orphans, &mut warnings);
        let mut release = DefineRelease {
            remove,
            remove_jobs,
            snapshot: pasted.snapshot,
            ..DefineRelease::default()
        };
        for workload in &workloads {
            match workload.definition.clone() {
                Definition::Service(service) => release.services.push(service),
                Definition::Job(job) => release.jobs.push(job),
            }
        }
        let source = Some(json!(project.release_source(target.is_lenient)).to_string())
            .filter(|text| text.len() <= platform_state::projects::SOURCE_BYTES_MAX);
        let declared = project.service_names.iter().map(|name| names.service(name)).collect();
        Ok(Self {
            group,
            release,
            plaintext: Plaintext { source, secrets },
            workloads,
            declared,
            files,
            warnings,
        })
    }
}
