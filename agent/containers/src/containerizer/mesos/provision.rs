//! Provisions a container's secrets, images and URIs.

use std::future::pending;
use std::pin::pin;

use agent_config::isolation::IsolatorKind;
use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::image_root::ImageRoot;
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::Credentials;
use futures::FutureExt;
use futures::future::select_all;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

use super::Components;
use super::docker_config::is_named_like_config;
use super::group_volumes::summarize_skipped_edits;
use crate::container::settings::Source;
use crate::container::{Container, ImageVolume, LaunchError, base_spec, secrets};
use crate::images::pushed::{Requester, is_pushed};
use crate::images::{Image, ImageError, ImageRequest};

impl Components {
    /// Resolves the container's secrets, and provisions its images and Docker volumes.
    pub(super) async fn complete(&self, container: Container) -> Result<Container, LaunchError> {
        let mut container = Box::pin(self.resolve(container)).await?;
        self.acquire_replica(&container).await?;
        self.keep_uploads(&mut container)?;
        self.acquire_docker_volumes(&mut container).await?;
        if let Some(tracked) = self.containers().get_mut(&container.id) {
            tracked.skipped_edits = summarize_skipped_edits(&container.skipped_edits);
        }
        Ok(container)
    }

    /// Resolves the container's parameters, secrets and images. A running container can share all of these.
    pub(super) async fn resolve(&self, mut container: Container) -> Result<Container, LaunchError> {
        self.read_settings(&mut container)?;
        secrets::resolve(&mut container, &self.store, self.secrets.as_ref()).await?;
        self.get_image_volumes(&mut container).await?;
        self.with_image(container).await
    }

    async fn get_image_volumes(&self, container: &mut Container) -> Result<(), LaunchError> {
        for (number, volume) in container.settings.volumes.iter().enumerate() {
            let Source::Image(source) = &volume.source else { continue };
            let image = self.get_image(source.request(), container).await?;
            container.image_volumes.push(ImageVolume { number, image });
        }
        Ok(())
    }

    /// Provisions the container's root filesystem image, if it requests one.
    async fn with_image(&self, mut container: Container) -> Result<Container, LaunchError> {
        let Some(request) = container.requested_image() else { return Ok(container) };
        let failed = |source| LaunchError::Image { name: request.name.to_owned(), source };
        // Other URIs are searched for credentials only after the registry has rejected the agent.
        let (likely, others): (Vec<_>, Vec<_>) =
            container.command.uris.iter().partition(|uri| is_named_like_config(uri));
        let is_cached = self.images.is_cached(request, &container.id);
        let logins = if is_cached { None } else { self.fetch_logins(&container, likely).await? };
        let mut image = self
            .get_image(
                ImageRequest { logins: logins.as_deref().or(request.logins), ..request },
                &container,
            )
            .await;
        if let Err(LaunchError::Image { source: ImageError::Closed(_), .. }) = image
            && logins.is_none()
            && let Some(logins) = self.fetch_logins(&container, others).await?
        {
            image =
                self.get_image(ImageRequest { logins: Some(&logins), ..request }, &container).await;
        }
        let image = image?;
        if let Some(tracked) = self.containers().get_mut(&container.id) {
            let is_tag = !request.name.contains('@');
            tracked.image_digest = image.manifest_digest.clone().filter(|_| is_tag);
        }
        let image_user = match &container.command.user {
            _ if container.has_root_authority => {
                Some(block_in_place(|| self.docker_user(&container, &image))?)
            }
            None => block_in_place(|| self.images.user(&image)).map_err(failed)?,
            Some(_) => None,
        };
        base_spec::drop_default_variables(&mut container, &image.runtime);
        Ok(Container { image: Some(image), image_user, ..container })
    }

    async fn get_image(
        &self,
        request: ImageRequest<'_>,
        container: &Container,
    ) -> Result<Image, LaunchError> {
        if !self.isolation.has(IsolatorKind::FileSystem) {
            let why = match &self.isolation.mounts_error {
Some(cause) => format!("images require the isolator filesystem/linux, which is unavailable: {cause}"),
None => "images require the isolator filesystem/linux or --containerizers=docker,mesos, and a root agent".to_owned(),
};
            let source = IsolateError::Refused(why);
            return Err(LaunchError::Isolate { isolator: "mesos", source });
        }
        let failed = |source| LaunchError::Image { name: request.name.to_owned(), source };
        let Some((framework_id, task_id)) =
            container.requester().filter(|_| is_pushed(request.name))
        else {
            return self.images.get(request, &container.id).await.map_err(failed);
        };
        let requester =
            Requester { leader: &self.store, framework_id: &framework_id, task_id: &task_id };
        Box::pin(self.images.get_pushed(request, requester, &container.id)).await.map_err(failed)
    }

    /// Copies the container's images if the copy backend is used.
    pub(super) async fn copy_images(
        &self,
        spec: &Spec,
        cancelled: &CancellationToken,
    ) -> Result<(), LaunchError> {
        let images = spec.file_system.iter().flat_map(FileSystem::images);
        let copies: Vec<_> = images.filter_map(ImageRoot::copied).collect();
        if copies.is_empty() {
            return Ok(());
        }
        self.images.copy(copies, cancelled).await.map_err(|source| {
            let source = IsolateError::Io { doing: "cannot copy image".to_owned(), source };
            LaunchError::Isolate { isolator: "filesystem/linux", source }
        })
    }

    pub(super) fn post_fetch(&self, container: &Container, spec: &Spec) -> Result<(), LaunchError> {
        if container.command.uris.is_empty() && spec.file_system.is_none() {
            return Ok(());
        }
        block_in_place(|| self.for_each_isolator(|isolator| isolator.post_fetch(container, spec)))
    }

    /// Fetches the command's URIs, and fails if they exceed the container's disk limit.
    pub(super) async fn fetch(
        &self,
        container: &Container,
        user: Option<&Credentials>,
        cancelled: &CancellationToken,
    ) -> Result<(), LaunchError> {
        let (uris, fetching) = (&container.command.uris, cancelled.child_token());
        if uris.is_empty() {
            return Ok(());
        }
        let mut fetched = pin!(self.fetcher.fetch_all(uris, &container.sandbox, user, &fetching));
        let isolators = self.isolation.isolators.iter();
        let watched = isolators.filter_map(|isolator| isolator.watch_fetching(container));
        let watched = watched.chain([pending().boxed()]);
        tokio::select! {
            fetched = &mut fetched => Ok(fetched?),
            (limitation, ..) = select_all(watched) => {
                fetching.cancel();
                // The fetcher removes the partial files.
                let _ = fetched.await;
                Err(LaunchError::LimitExceeded(limitation.message))
            }
        }
    }
}
