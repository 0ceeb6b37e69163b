//! Gets an image from the store, a loaded archive, a local directory, a registry or other agents.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_config::image_reference::Reference;
use agent_config::images::DockerConfig;
use agent_config::registry_auth::Logins;
use agent_model::error_text::error_chain;
use durable_file::Writer;
use tokio::sync::OwnedSemaphorePermit;

use super::extractor::Extractor;
use super::pushed::{Located, Requester, is_pushed};
use super::store::PulledImage;
use super::{Image, ImageError, ImageRequest, Images, failed, load, local, registry};
use crate::download::digest_text;
use crate::download::pause::Pause;

const IGNORED_HELPERS: &str = "credential helpers in a task's Docker config are ignored; name them in the agent's --docker-config";

/// One request in progress.
#[derive(Clone, Copy)]
struct Pull<'a> {
    request: ImageRequest<'a>,
    reference: &'a Reference,
    container_id: &'a str,
    pushed: Option<&'a Located<'a>>,
    /// The credentials to send, beside the agent's. Those of the request still decide who finds the image in the store.
    logins: Option<&'a [u8]>,
}

/// The result of contacting an image's source.
enum Found {
    /// The stored image is current.
    Stored(Image),
    Pulled(PulledImage),
}

fn hash(parts: &[&[u8]]) -> String {
    digest_text(&ring::digest::digest(&ring::digest::SHA256, &parts.concat()))
}

impl ImageRequest<'_> {
    /// Derives a name that only requests with the same login or owner derive, unless it has no login.
    fn private_name(&self, name: &str) -> Option<String> {
        // No reference has a hash as its file name, because that has no '%'. Logins are chosen by users, so a separator
        // before them keeps them from imitating an owner.
        Some(match (self.logins?, self.owner) {
            (_, Some(owner)) => hash(&[name.as_bytes(), b"\x01", owner.as_bytes()]),
            (logins, None) => hash(&[name.as_bytes(), b"\0", logins]),
        })
    }
}

impl Images {
    /// Returns the requested image from the store if allowed, and pulls it otherwise.
    pub async fn get(
        &self,
        request: ImageRequest<'_>,
        container_id: &str,
    ) -> Result<Image, ImageError> {
        let reference = Reference::parse(request.name)
            .ok_or_else(|| ImageError::Name(request.name.to_owned()))?;
        if is_pushed(request.name) {
            return Err(ImageError::Fetch("only services and jobs can run a pushed image".into()));
        }
        self.complete(Pull {
            request,
            reference: &reference,
            container_id,
            pushed: None,
            logins: request.logins,
        })
        .await
    }

    /// Returns a pushed image. The leader authorizes every launch, also of an image that is in the store.
    pub(crate) async fn get_pushed(
        &self,
        request: ImageRequest<'_>,
        requester: Requester<'_>,
        container_id: &str,
    ) -> Result<Image, ImageError> {
        let location = requester.locate(request.name).await?;
        let name =
            format!("{}@{}", request.name.split('@').next().unwrap_or_default(), location.id);
        let reference = Reference::parse(&name).ok_or_else(|| ImageError::Name(name.clone()))?;
        let request = ImageRequest { may_be_cached: true, logins: None, ..request };
        let located = Located { requester, name, location };
        self.complete(Pull {
            request,
            reference: &reference,
            container_id,
            pushed: Some(&located),
            logins: None,
        })
        .await
    }

    async fn complete(&self, pull: Pull<'_>) -> Result<Image, ImageError> {
        let image = match Box::pin(self.get_once(pull)).await {
            Err(ImageError::Io { source, .. } | ImageError::Layer { source, .. })
                if source.kind() == ErrorKind::StorageFull && self.reclaim(|| false).await =>
            {
                Box::pin(self.get_once(pull)).await
            }
            result => result,
        }?;
        if let Err(error) = self.name_by_digest(pull, &image) {
            tracing::warn!(error = error_chain(&error), "cannot record the digest of an image");
        }
        Ok(image)
    }

    /// Lets a later request for the image's digest be served without the registry, also after its tag has moved.
    fn name_by_digest(&self, pull: Pull<'_>, image: &Image) -> Result<(), ImageError> {
        let Some(version) = image.manifest_digest.clone() else { return Ok(()) };
        let name_file =
            self.name_file(pull.request, &Reference { version, ..pull.reference.clone() });
        if name_file.exists() {
            return Ok(());
        }
        let (partial, text) = (self.partial(), serde_json::to_vec(image)?);
        let draft = partial.directory.join("name");
        fs::create_dir_all(&partial.directory)
            .and_then(|()| Writer::volatile().draft(&draft).replace(&name_file, &text))
            .map_err(failed("write", &name_file))
    }

    /// Returns whether a request can be served without a pull, and reserves the image if so.
    pub(crate) fn is_cached(&self, request: ImageRequest<'_>, container_id: &str) -> bool {
        let reference = Reference::parse(request.name).filter(|_| request.may_be_cached);
        reference.is_some_and(|it| self.stored_for(request, &it, container_id).is_some())
    }

    /// Finds an image in the store: that of the login's owner, that of the very login, or one that needs none.
    fn stored_for(
        &self,
        request: ImageRequest<'_>,
        reference: &Reference,
        container_id: &str,
    ) -> Option<Image> {
        let own = self.name_file(request, reference);
        self.cached(&own, container_id).or_else(|| {
            request.logins?;
            let of_login = self.name_file(ImageRequest { owner: None, ..request }, reference);
            if let Some(image) = self.cached(&of_login, container_id) {
                // Without the link, only the owner's next login needs the registry.
                let _ = fs::hard_link(&of_login, &own);
                return Some(image);
            }
            self.cached(
                &self.name_file(ImageRequest { logins: None, ..request }, reference),
                container_id,
            )
        })
    }

    fn name_file(&self, request: ImageRequest<'_>, reference: &Reference) -> PathBuf {
        let name =
            request.private_name(&reference.file_name()).unwrap_or_else(|| reference.file_name());
        self.directory.join("names").join(name)
    }

    /// Registries limit each account or address, so one team's limit does not pause another's login.
    fn pause(&self, default: &str, reference: &Reference, logins: Option<&[u8]>) -> Arc<Pause> {
        let registry = reference.registry.as_deref().unwrap_or(default);
        let repository = format!("{registry}/{}\0", reference.repository);
        self.pauses.of(hash(&[repository.as_bytes(), logins.unwrap_or_default()]))
    }

    async fn get_once(&self, pull: Pull<'_>) -> Result<Image, ImageError> {
        let Pull { request, reference, container_id, .. } = pull;
        let cached = || {
            request
                .may_be_cached
                .then(|| self.stored_for(request, reference, container_id))
                .flatten()
        };
        if let Some(image) = cached() {
            return Ok(image);
        }
        let permit = self.fetching.wait(pull.reference.file_name()).await;
        if let Some(image) = cached() {
            return Ok(image);
        }
        let extractor = Extractor::new(self);
        let image = self.fetch(pull, &extractor, permit).await;
        extractor.close().await;
        image
    }

    /// Contacts the image's source, and stores what it sends. The `permit` of the image's name lasts until then.
    async fn fetch(
        &self,
        pull: Pull<'_>,
        extractor: &Extractor,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Image, ImageError> {
        let Pull { request, reference, .. } = pull;
        for directory in [extractor.directory(), &self.layers(), &self.directory.join("names")] {
            fs::create_dir_all(directory).map_err(failed("create", directory))?;
        }
        let mut found = self.find(pull, extractor).await;
        // A stored login may have expired, while the image is public or the agent has a credential helper.
        if matches!(found, Err(ImageError::Closed(_)))
            && request.owner.and(pull.logins).is_some()
            && self.pause(&self.flags.docker_registry, reference, pull.logins).check().is_ok()
        {
            found = Box::pin(self.find(Pull { logins: None, ..pull }, extractor)).await.or(found);
        }
        let pulled = match found? {
            Found::Stored(image) => return Ok(image),
            Found::Pulled(pulled) => pulled,
        };
        let (this, container_id) = (self.clone(), pull.container_id.to_owned());
        let name_file = self.name_file(request, reference);
        let stored = extractor.run(move |partial, cancelled| {
            let _permit = permit;
            this.keep(&pulled, &container_id, (&name_file, partial), cancelled)
        });
        stored.await
    }

    async fn find(&self, pull: Pull<'_>, extractor: &Extractor) -> Result<Found, ImageError> {
        let Pull { request, reference, .. } = pull;
        if let Some(image) = pull.pushed {
            return Box::pin(self.fetch_pushed(image, pull.container_id, extractor))
                .await
                .map(Found::Pulled);
        }
        let loaded = load::archive_path(&self.directory, reference);
        if request.may_be_cached && loaded.exists() {
            return local::read_archive(&loaded, Some(reference)).map(Found::Pulled);
        }
        let default = &self.flags.docker_registry;
        // As in Mesos, a directory does not restrict DOCKER containers that name a registry.
        let may_pull = request.is_for_docker && reference.registry.is_some();
        if default.starts_with('/') {
            match local::find(Path::new(default), reference) {
                Err(_) if may_pull => {}
                found => return found.map(Found::Pulled),
            }
        }
        let (logins, has_helpers) = self.logins(pull.logins)?;
        let is_official = !reference.repository.contains('/');
        let prefix = if is_official { "library/" } else { "" };
        let on_mirror = Reference {
            registry: None,
            repository: format!("{prefix}{}", reference.repository),
            version: reference.version.clone(),
        };
        let is_on_hub = registry::is_docker_hub(reference.registry.as_deref().unwrap_or(default));
        for mirror in self.mirrors.iter().filter(|_| is_on_hub) {
            match self.pull_from(mirror, &on_mirror, logins.clone(), pull, extractor).await {
                Err(error) => {
                    tracing::warn!(
                        mirror,
                        error = error_chain(&error),
                        "cannot pull from a mirror"
                    );
                }
                found => return found,
            }
        }
        let mut found = self.pull_from(default, reference, logins.clone(), pull, extractor).await;
        // The default registry may itself be a mirror.
        if matches!(found, Err(ImageError::Closed(_)))
            && is_official
            && !is_on_hub
            && reference.registry.is_none()
        {
            found = self.pull_from(default, &on_mirror, logins, pull, extractor).await.or(found);
        }
        match found {
            Err(ImageError::Closed(why)) if has_helpers => {
                Err(ImageError::Closed(format!("{why}; {IGNORED_HELPERS}")))
            }
            found => found,
        }
    }

    /// Pulls `reference`, from the registry `default` unless it names its own.
    async fn pull_from(
        &self,
        default: &str,
        reference: &Reference,
        logins: Logins,
        pull: Pull<'_>,
        extractor: &Extractor,
    ) -> Result<Found, ImageError> {
        let web = (&self.web, self.pause(default, reference, pull.logins));
        let session =
            Box::pin(registry::Session::open(&self.flags, default, reference, logins, web)).await?;
        let name_file = self.name_file(pull.request, pull.reference);
        let stored = fs::read(&name_file)
            .ok()
            .and_then(|it| serde_json::from_slice::<Image>(&it).ok()?.manifest_digest);
        if let Some(digest) = stored
            && Box::pin(session.resolves_to(&reference.version, &digest)).await
            && let Some(image) = self.cached(&name_file, pull.container_id)
        {
            return Ok(Found::Stored(image));
        }
        let scope = pull.request.private_name("layers");
        let select = |digests: &[String]| self.select(digests, scope.as_deref(), pull.container_id);
        Box::pin(registry::fetch(&session, &reference.version, extractor, select))
            .await
            .map(Found::Pulled)
    }

    /// Merges the request's credentials over the agent's, and returns whether the request names credential helpers.
    fn logins(&self, requested: Option<&[u8]>) -> Result<(Logins, bool), ImageError> {
        let parse = |text: &[u8]| Logins::parse(text).map_err(ImageError::Logins);
        let own = match &self.flags.docker_config {
            Some(DockerConfig::File(file)) => {
                parse(&fs::read(file).map_err(failed("read", file))?)?
            }
            Some(DockerConfig::Text(logins)) => logins.clone(),
            None => Logins::default(),
        };
        let text = String::from_utf8_lossy(requested.unwrap_or_default());
        let has_helpers =
            ["\"credsStore\"", "\"credHelpers\""].iter().any(|key| text.contains(key));
        Ok((own.with(requested.map(parse).transpose()?.unwrap_or_default()), has_helpers))
    }
}
