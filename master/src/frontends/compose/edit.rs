//! Gives an edited Compose file what a master cannot read or build, from the release that it is an edit of.

use bytes::Bytes;
use compose::{Bundle, Existing, Input, Names, Project, Upload, Workload};
use platform_state::secrets;
use scheduler_api::types::ComposeFile;
use scheduler_api::{Context, Error};
use scheduler_core::model::Path;
use scheduler_core::model::releases::Content;
use scheduler_core::releases::edited_version;
use scheduler_core::template::{Image, Mount, Template};

use super::source;
use crate::service::master::Master;

/// The release that is edited.
pub(super) struct Base<'a> {
    project: Path,
    content: &'a Content,
    /// With the edited texts.
    pub(super) bundle: Bundle,
    /// With the release's texts.
    stored: Bundle,
    /// See [`compose::Target::is_lenient`].
    pub(super) is_lenient: bool,
}

impl<'a> Base<'a> {
    /// Opens the release that a request names, if any.
    pub(super) fn of(
        master: &Master,
        context: Context<'a>,
        edit: &ComposeFile,
    ) -> Result<Option<Self>, Error> {
        let (Some(number), Some(name)) = (edit.release, &edit.name) else {
            let is_new = edit.release.is_none() && edit.other_files.is_empty();
            return if is_new {
                Ok(None)
            } else {
                Err(Error::BadRequest("an edit needs both 'release' and 'name'".into()))
            };
        };
        let project = source::project(&Names::new(edit.namespace.as_deref(), name).group())?;
        context.authorize_releases(&project)?;
        let (release, mut bundle) = source::open(master, context, &project, Some(number))?;
        context.authorize_source(&project, release)?;
        bundle.name.clone_from(name);
        let stored = bundle.clone();
        for (name, text) in &edit.other_files {
            let path = bundle.documents.keys().find(|path| bundle.shown(path) == name).cloned();
            bundle.documents.insert(
                path.ok_or_else(|| {
                    Error::BadRequest(format!("release {number} has no file '{name}'"))
                })?,
                text.clone(),
            );
        }
        bundle.documents.extend(bundle.files.first().map(|main| (main.clone(), edit.file.clone())));
        let is_lenient = !bundle.is_strict && bundle.has_texts(stored.documents.values());
        Ok(Some(Self { project, content: &release.content, bundle, stored, is_lenient }))
    }

    /// Rejects a changed key `name`, which would have no effect. A name that `-p` had overridden may stay.
    pub(super) fn check_name(&self, edited: &Project) -> Result<(), Error> {
        let declared = &edited.declared_name;
        let is_unchanged =
            || Project::from_bundle(&self.stored, "").is_ok_and(|it| it.declared_name == *declared);
        if declared.is_empty() || *declared == edited.name || is_unchanged() {
            return Ok(());
        }
        Err(Error::BadRequest(format!(
            "an edit cannot rename {} to '{declared}'; deploy the file as a new application instead",
            self.project
        )))
    }

    fn template(&self, id: &str) -> Option<&'a Template> {
        let service = id.parse::<Path>().ok().and_then(|id| self.content.services.get(&id));
        service
            .map(|version| &*version.spec.template)
            .or_else(|| Some(&*self.content.jobs.get(id)?.task.template))
    }

    /// Returns the release's value of a secret, if a later release has replaced it.
    pub(super) fn secret(
        &self,
        master: &Master,
        context: Context<'_>,
        name: &str,
    ) -> Option<Bytes> {
        let version = edited_version(context.state, &self.project, self.content, name)?;
        let sealed = context.state.platform.secrets.value(name, version)?;
        let plaintext = master.keyring.open(&secrets::context(name), sealed).ok()?;
        Some(Bytes::copy_from_slice(&plaintext))
    }

    /// Replaces the deployed mounts by those of the release, which can be an earlier or a failed one.
    pub(super) fn add_mounts(&self, context: Context<'_>, existing: &mut Existing) {
        for (id, version) in &self.content.services {
            let instance =
                context.state.service(id).and_then(|service| service.instances.values().next());
            existing.add(
                id.as_str(),
                &version.spec.template,
                instance.map(|instance| context.hostname(instance.agent)),
            );
        }
        for (name, job) in &self.content.jobs {
            existing.add(name, &job.task.template, None);
        }
    }

    /// Returns the release's upload of a local path, if the service still mounts that at the same place.
    pub(super) fn upload(
        &self,
        service: &str,
        id: &str,
        source: &str,
        upload: &Upload,
    ) -> Option<Mount> {
        let mut mounts =
            self.template(id)?.containers.iter().flat_map(|container| &container.mounts);
        let stored = mounts.find(|mount| {
            mount.is_uploaded()
                && mount.path.trim_end_matches('/') == upload.target.trim_end_matches('/')
        })?;
        self.bundle
            .has(Input::Path { service, source, target: &upload.target })
            .then(|| Mount { read_only: !upload.is_writable, ..stored.clone() })
    }

    /// Gives a workload the release's build or pull of an unchanged image, and returns whether it did. Another tag of the
    /// same repository keeps only the login.
    pub(super) fn reuse_image(&self, project: &Project, workload: &mut Workload) -> bool {
        let entry = project.model.get("services").and_then(|all| all.get(&workload.name));
        let is_same = entry
            .is_some_and(|entry| self.bundle.has(Input::Image { service: &workload.name, entry }));
        let stored = self
            .template(&workload.id)
            .and_then(|template| template.containers.first()?.image.as_deref());
        let (Some(stored), Some(image)) = (stored, workload.container_mut().image.as_deref_mut())
        else {
            return false;
        };
        if is_same {
            (image.name, image.force_pull) = (stored.name.clone(), stored.force_pull);
        }
        if image.pull_secret.is_none() && repository(image) == repository(stored) {
            image.pull_secret.clone_from(&stored.pull_secret);
        }
        is_same
    }
}

fn repository(image: &Image) -> &str {
    let name = image.name.split('@').next().unwrap_or_default();
    name.rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .map_or(name, |(repository, _)| repository)
}
