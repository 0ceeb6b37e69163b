//! Translates a pasted Compose file to what the typed API takes. It reads no file and no variable of the master.

use std::collections::BTreeMap;

use bytes::Bytes;
use compose::{Diagnostic, Existing, Names, Place, Project, Source, Target, Workload};
use scheduler_api::types::{ComposeFile, VolumeState, Volumes};
use scheduler_api::{Api, Context, Error, Request};
use scheduler_core::template::{Mount, MountSource};
use serde_json::json;
use statemachine::Time;

/// The maximum number of errors in a response.
const ERRORS_MAX: usize = 50;
/// The permissions of a config.
const CONTENT_MODE: u32 = 0o444;

/// A translated project, and the versions that it would replace.
pub(super) struct Translated {
    pub(super) group: String,
    pub(super) services: Vec<Workload>,
    pub(super) jobs: Vec<Workload>,
    /// The services to delete.
    pub(super) remove: Vec<String>,
    /// The file's services, also those of inactive profiles. They may share volumes.
    pub(super) declared: Vec<String>,
    /// By digest.
    pub(super) files: BTreeMap<String, Bytes>,
    pub(super) secrets: BTreeMap<String, Bytes>,
    /// The names of those secrets that do not exist yet.
    pub(super) new_secrets: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The values of `ifVersion` for the services, and for the jobs.
    pub(super) conditions: (Vec<String>, Vec<String>),
}

fn invalid(errors: &[Diagnostic]) -> Error {
    let lines: Vec<String> = errors.iter().take(ERRORS_MAX).map(ToString::to_string).collect();
    Error::BadRequest(lines.join("\n"))
}

fn content(source: &Source, place: &Place) -> Result<Bytes, Error> {
    let Source::Content(text) = source else {
        return Err(invalid(&[place.report("it needs a local file; use `mesolith compose up`")]));
    };
    Ok(text.clone().into())
}

fn load(body: &[u8]) -> Result<(ComposeFile, Project), Error> {
    let bytes_max = routes::COMPOSE.route().bytes_max;
    if body.len() > bytes_max {
        let limit = bytes_max >> 20;
        return Err(Error::BadRequest(format!(
            "the request exceeds {limit} MiB; use `mesolith compose up`"
        )));
    }
    let pasted: ComposeFile = serde_json::from_slice(body)
        .map_err(|error| Error::BadRequest(format!("Invalid JSON: {error}")))?;
    let project = Project::from_text(&pasted.file, pasted.name.clone(), &pasted.variables)
        .map_err(|it| invalid(&[it]))?;
    let services = project.model.get("services");
    let mut builds = project.service_names.iter().filter_map(|it| services?.get(it)?.get("build"));
    if let Some(build) = builds.next() {
        let cause =
            "a master builds no images; name an `image` instead, or use `mesolith compose up`";
        return Err(invalid(&[build.place.report(cause)]));
    }
    Ok((pasted, project))
}

/// Returns the project's volumes and mounts that the principal may view.
fn existing(context: Context<'_>, names: &Names) -> Existing {
    let request = Request { path: "volumes".into(), ..Request::default() };
    let response = scheduler_api::read(context, Api::Workloads, request);
    let Volumes { volumes, accepts_metadata } =
        serde_json::from_slice(&response.body).unwrap_or_default();
    let kept = volumes.into_iter().filter(|it| {
        it.shared && it.service == names.group() && it.state != VolumeState::Destroying
    });
    let mut existing =
        Existing::new(kept.map(|it| (it.name, it.origin)).collect(), accepts_metadata);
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
    files: &mut BTreeMap<String, Bytes>,
) -> Result<(), Error> {
    workload.mount_uploads(|upload| {
        let content = content(&upload.source, &upload.place)?;
        let (path, digest) = (upload.target.clone(), pki::fingerprint(&content));
        files.insert(digest.clone(), content);
        let source = MountSource::File(digest);
        Ok(Mount { path, source, read_only: true, mode: Some(CONTENT_MODE) })
    })
}

fn condition(name: &str, version: Option<Time>) -> String {
    format!("{name}@{}", version.map_or_else(|| "none".into(), history::moment_text))
}

impl Translated {
    pub(super) fn of(context: Context<'_>, body: &[u8]) -> Result<Self, Error> {
        scheduler_api::authorize_any_change(context)?;
        let ((pasted, project), state) = (load(body)?, context.state);
        let names = Names::new(pasted.namespace.as_deref(), &project.name);
        let target = Target {
            namespace: pasted.namespace,
            existing: existing(context, &names),
            ..Target::default()
        };
        let mut application = project.translate(&target).map_err(|it| invalid(&it))?;
        let mut files = BTreeMap::new();
        application.workloads.iter_mut().try_for_each(|it| mount_configs(it, &mut files))?;
        let secrets = application.secrets.iter();
        let secrets = secrets.map(|it| Ok((it.name.clone(), content(&it.source, &it.place)?)));
        let secrets = secrets.collect::<Result<BTreeMap<_, _>, Error>>()?;
        let diagnostics = project.warnings.iter().chain(&application.warnings);
        let mut warnings: Vec<String> =
            diagnostics.chain(&application.notes).map(ToString::to_string).collect();
        let (jobs, services): (Vec<_>, Vec<_>) =
            application.workloads.into_iter().partition(|it| !it.kind.is_service());
        let own = state.services.values().filter(|it| {
            !it.is_removed
                && names.of_service(it.id.as_str()).is_some()
                && context.may_view_service(it)
        });
        let is_declared = |id: &String| {
            project.service_names.iter().any(|it| names.service(it) == *id)
                && !jobs.iter().any(|it| names.service(&it.name) == *id)
        };
        let mut remove: Vec<String> =
            own.map(|it| it.id.to_string()).filter(|it| !is_declared(it)).collect();
        if !pasted.remove_orphans {
            let warning = |id| format!("the file has no service for {id}, which keeps running");
            warnings.extend(remove.drain(..).map(warning));
        }
        let version = |id: &str| Some(state.service(&id.parse().ok()?)?.current.at);
        let affected = services.iter().map(|it| &it.id).chain(&remove);
        let conditions = (
            affected.map(|it| condition(it, version(it))).collect(),
            jobs.iter()
                .map(|it| condition(&it.id, state.job(&it.id).map(|it| it.defined_at)))
                .collect(),
        );
        let is_new = |name: &&String| !state.platform.secrets.secrets.contains_key(name.as_str());
        let new_secrets = secrets.keys().filter(is_new).cloned().collect();
        let declared = project.service_names.iter().map(|name| names.service(name));
        let declared = declared.filter(is_declared).collect();
        let group = names.group();
        Ok(Self {
            group,
            services,
            jobs,
            remove,
            declared,
            files,
            secrets,
            new_secrets,
            warnings,
            conditions,
        })
    }

    /// Identifies the versions of all that it changes.
    pub(super) fn version(&self) -> String {
        blake3::hash(json!(self.conditions).to_string().as_bytes()).to_hex()[..32].to_owned()
    }
}
