//! `POST /api/workloads/compose`: translates a self-contained Compose file, or an edit of a stored one, to the request for a
//! release that `mesolith compose up` would send.

mod edit;
pub(super) mod plaintext;
mod project;
mod source;

use std::sync::Arc;

use bytes::Bytes;
use compose::Workload;
use platform_state::secrets::Command::StoreFile;
use scheduler_api::types::{StoredSource, TranslatedProject};
use scheduler_api::{Api, Attachment, Error, Request, Response, Translation};

use self::project::Translated;
use crate::auth::Permissions;
use crate::leader::Caller;
use crate::service::builtin::{self, Changed, PendingChange};
use crate::service::master::Master;

const PARAMETERS: [&str; 3] = ["dryRun", "force", "ifVersion"];

/// The leader, acting for one client.
pub(super) struct Client<'a> {
    pub(super) master: &'a Arc<Master>,
    pub(super) term: u64,
    pub(super) caller: Caller,
    pub(super) permissions: Permissions,
}

pub(super) fn is_route(api: Api, request: &Request) -> bool {
    api == Api::Workloads && request.segments().first() == Some(&"compose")
}

fn shutting_down() -> Error {
    Error::Unavailable("the master is shutting down".into())
}

impl Client<'_> {
    pub(super) async fn handle(&self, request: Request, body: Bytes) -> Result<Response, Error> {
        let has_id = request.segments().len() > 1;
        if has_id && request.method == "GET" {
            return Ok(Response::json(200, &self.show(request).await?));
        } else if has_id || request.method != "POST" {
            return Err(Error::MethodNotAllowed);
        } else if let Some((name, _)) =
            request.query.iter().find(|it| !PARAMETERS.contains(&&*it.0))
        {
            let known = PARAMETERS.join(", ");
            return Err(Error::BadRequest(format!("Unknown parameter '{name}': expected {known}")));
        }
        let permissions = self.permissions.clone();
        let permit = self.master.builtin.translations.enter(&permissions).await?;
        // The server drops this future when the client disconnects.
        let connected = Arc::new(());
        let client = Arc::downgrade(&connected);
        let translation =
            builtin::read_with(self.master, permit.clone(), move |master, snapshot| {
                Translated::of(master, snapshot.context(master, &permissions), &body, client)
            });
        let project = translation.await.ok_or_else(shutting_down)??;
        // The file can select nothing, for example through its profiles.
        if project.workloads.len()
            + project.release.remove.len()
            + project.release.remove_jobs.len()
            == 0
        {
            let (group, warnings) = (project.group.to_string(), project.warnings);
            return Ok(Response::json(
                200,
                &TranslatedProject { group, secrets: Vec::new(), warnings },
            ));
        }
        let pending = self.release(request, project).await?;
        match builtin::change(self.master, self.term, self.caller.clone(), pending).await {
            Changed::Decided(response) | Changed::Nothing(response) => Ok(response),
            Changed::ShuttingDown => Err(shutting_down()),
            Changed::Unknown => Err(Error::Unavailable(
                "the leader changed, so the release may have started; apply the file again".into(),
            )),
        }
    }

    async fn show(&self, request: Request) -> Result<StoredSource, Error> {
        let permissions = self.permissions.clone();
        let permit = self.master.builtin.translations.enter(&permissions).await?;
        let read = builtin::read_with(self.master, permit, move |master, snapshot| {
            source::show(master, snapshot.context(master, &permissions), &request)
        });
        read.await.ok_or_else(shutting_down)?
    }

    /// Builds the request for the release of a project, with the parameters of the client's request.
    async fn release(
        &self,
        mut request: Request,
        project: Translated,
    ) -> Result<PendingChange, Error> {
        let Translated { group, release, plaintext, workloads, declared, files, warnings } =
            project;
        let (permissions, is_dry_run) = (self.permissions.clone(), request.flag("dryRun", false)?);
        let mut parts =
            plaintext.seal((self.master, self.term), &permissions, &group, is_dry_run).await?;
        for (digest, content) in files {
            let uploader = permissions.principal().unwrap_or_default().into();
            parts.bytes += content.len();
            parts.contents.push(StoreFile { digest: digest.into(), content, uploader });
        }
        let locate = move |path: &str| {
            let place = Workload::locate(&workloads, path, "")?.to_string();
            Some(place.trim_end_matches(": ").to_owned())
        };
        let secrets = plaintext.secrets.into_keys().collect();
        parts.translation = Some(Translation {
            group: group.to_string(),
            secrets,
            warnings,
            locate: Box::new(locate),
        });
        request.query.extend(declared.into_iter().map(|id| ("sharesWith".to_owned(), id)));
        let request = Request {
            method: "PUT".into(),
            path: format!("releases{group}"),
            attachment: Some(Attachment::Release(Arc::new(parts))),
            ..request
        };
        let body = serde_json::to_vec(&release).unwrap_or_default().into();
        Ok(PendingChange { api: Api::Workloads, request, body, key: None, permissions })
    }
}
