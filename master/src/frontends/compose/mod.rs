//! `POST /api/workloads/compose`: plans or deploys a self-contained Compose file, or an edit of a stored one. It makes the requests of
//! `mesolith compose up` with the client's permissions, so each is validated and authorized like any other.

mod edit;
mod project;
pub(super) mod source;

use std::sync::Arc;

use bytes::Bytes;
use compose::{Definition, Workload};
use scheduler_api::{Api, Error, Request, Response, Upload};
use serde_json::{Value, json};

use self::project::Translated;
use crate::auth::Permissions;
use crate::leader::Caller;
use crate::service::builtin::{self, Changed, PendingChange};
use crate::service::master::Master;
use crate::service::secrets;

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

fn interrupted() -> Error {
    Error::Unavailable(
        "the leader changed, so the file may be applied in part; apply it again".into(),
    )
}

impl Client<'_> {
    pub(super) async fn handle(&self, request: &Request, body: Bytes) -> Result<Value, Response> {
        let has_id = request.segments().len() > 1;
        if has_id && request.method == "GET" {
            return Ok(self.show(request.clone()).await?);
        } else if has_id || request.method != "POST" {
            return Err(Error::MethodNotAllowed.into());
        } else if let Some((name, _)) =
            request.query.iter().find(|it| !PARAMETERS.contains(&&*it.0))
        {
            let known = PARAMETERS.join(", ");
            return Err(
                Error::BadRequest(format!("Unknown parameter '{name}': expected {known}")).into()
            );
        }
        let (force, is_dry_run) = (request.flag("force", false)?, request.flag("dryRun", false)?);
        let permissions = self.permissions.clone();
        let permit = self.master.builtin.translations.enter(&permissions).await?;
        let translation =
            builtin::read_with(self.master, permit.clone(), move |master, snapshot| {
                Translated::of(master, snapshot.context(master, &permissions), &body)
            });
        let project = translation.await.ok_or_else(interrupted)??;
        // The dry runs come first, so that a client without permission learns nothing about versions.
        let mut response = self.define(&project, force, true).await?;
        let version = project.version();
        if request.parameters("ifVersion").any(|it| it != version) {
            let group = &project.group;
            return Err(Error::Changed(format!(
                "{group} was changed after the plan was made; review it again"
            ))
            .into());
        }
        self.store(&project, true).await?;
        if is_dry_run {
            response["version"] = version.into();
        } else {
            self.store(&project, false).await?;
            let jobs = response["jobs"].take();
            response = self.define(&project, force, false).await?;
            if !project.jobs.is_empty() {
                response["jobs"] = jobs;
            }
        }
        response["secrets"] = project.secrets.keys().cloned().collect();
        response["warnings"] = project.warnings.into();
        response["group"] = project.group.into();
        Ok(response)
    }

    async fn show(&self, request: Request) -> Result<Value, Error> {
        let permissions = self.permissions.clone();
        let permit = self.master.builtin.translations.enter(&permissions).await?;
        let read = builtin::read_with(self.master, permit, move |master, snapshot| {
            source::show(master, snapshot.context(master, &permissions), &request)
        });
        Ok(json!(
            read.await
                .ok_or_else(|| Error::Unavailable("the master is shutting down".into()))??
        ))
    }

    /// Stores the secrets and the files. No service changes until it is deployed.
    async fn store(&self, project: &Translated, is_dry_run: bool) -> Result<(), Response> {
        let secrets = project.secrets.iter().map(|(name, it)| (format!("secrets/{name}"), it));
        let files = project.files.iter().map(|(digest, it)| (format!("files/{digest}"), it));
        let uploads: Vec<_> = secrets.chain(files).collect();
        for (path, content) in uploads {
            let query = vec![parameter("dryRun", is_dry_run), parameter("deploy", false)];
            self.put(path, query, content.clone()).await?;
        }
        Ok(())
    }

    /// Starts the release. If nothing has changed, it restates the services and jobs, so that the response has a deployment.
    async fn define(
        &self,
        project: &Translated,
        force: bool,
        is_dry_run: bool,
    ) -> Result<Value, Response> {
        let absent = if is_dry_run { &project.new_secrets[..] } else { &[] };
        let query = |conditions: &[String]| {
            let conditions = conditions.iter().map(|it| ("ifVersion".to_owned(), it.clone()));
            let origin = ("origin".to_owned(), "compose".to_owned());
            conditions
                .chain([parameter("dryRun", is_dry_run), parameter("force", force), origin])
                .collect()
        };
        let mut response = json!({});
        let has_services = !project.services.is_empty() || !project.remove.is_empty();
        if has_services || !project.jobs.is_empty() {
            let body = json!({
                "services": definitions(&project.services, absent), "remove": project.remove, "jobs": definitions(&project.jobs, absent),
                "snapshot": project.snapshot, "source": project.source.as_ref().filter(|_| !is_dry_run),
            });
            let mut query: Vec<_> =
                query(&[&project.conditions.0[..], &project.conditions.1].concat());
            query.extend(project.declared.iter().map(|id| ("sharesWith".to_owned(), id.clone())));
            let sent = self
                .put(format!("releases{}", project.group), query, body.to_string().into())
                .await;
            response = sent.map_err(|error| {
                locate(
                    locate(error, "services", &project.services, absent),
                    "jobs",
                    &project.jobs,
                    absent,
                )
            })?;
            // The clients of this route follow a deployment even if nothing has changed.
            if response["isNew"] != false || !response["deploymentId"].is_null() {
                return Ok(response);
            }
        }
        if has_services {
            let body = json!({"services": definitions(&project.services, absent), "remove": project.remove});
            let path = format!("groups{}", project.group);
            let mut query: Vec<_> = query(&project.conditions.0);
            query.extend(project.declared.iter().map(|id| ("sharesWith".to_owned(), id.clone())));
            let sent = self.put(path, query, body.to_string().into()).await;
            response = sent.map_err(|it| locate(it, "services", &project.services, absent))?;
        }
        if !project.jobs.is_empty() {
            let body = json!({"jobs": definitions(&project.jobs, absent)});
            let sent = self
                .put("jobs".into(), query(&project.conditions.1), body.to_string().into())
                .await;
            response["jobs"] =
                sent.map_err(|it| locate(it, "jobs", &project.jobs, absent))?["jobs"].take();
        }
        Ok(response)
    }

    /// Makes a request of the typed API, and returns the object in its response.
    async fn put(
        &self,
        path: String,
        query: Vec<(String, String)>,
        mut body: Bytes,
    ) -> Result<Value, Response> {
        let mut request = Request { method: "PUT".into(), path, query, ..Request::default() };
        if let Some(upload) = Upload::of(&request) {
            let (leader, content) = ((&**self.master, self.term), std::mem::take(&mut body));
            request.attachment = Some(
                secrets::attachment(leader, &self.permissions, (upload, &request), content).await?,
            );
        } else {
            request.attachment = source::attachment(
                (self.master, self.term),
                &self.permissions,
                &request,
                body.clone(),
            )
            .await?;
        }
        let permissions = self.permissions.clone();
        let pending = PendingChange { api: Api::Workloads, request, body, key: None, permissions };
        match builtin::change(self.master, self.term, self.caller.clone(), pending).await {
            Changed::Decided(response) | Changed::Nothing(response) if response.status < 300 => {
                Ok(Value::Object(serde_json::from_slice(&response.body).unwrap_or_default()))
            }
            Changed::Decided(response) | Changed::Nothing(response) => Err(response),
            Changed::ShuttingDown | Changed::Unknown => Err(interrupted().into()),
        }
    }
}

fn parameter(name: &str, value: bool) -> (String, String) {
    (name.to_owned(), value.to_string())
}

/// Lists definitions without their mounts of `absent` secrets.
fn definitions(workloads: &[Workload], absent: &[String]) -> Vec<Definition> {
    workloads.iter().map(|workload| workload.without_secrets(absent).definition).collect()
}

/// Replaces the positions in a request, which an error names, with places in the Compose file.
fn locate(response: Response, list: &str, workloads: &[Workload], absent: &[String]) -> Response {
    let mut problem: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let Some(Value::Array(details)) = problem.get_mut("details") else { return response };
    let prefix = format!("/{list}(");
    for path in details.iter_mut().filter_map(|it| it.get_mut("path")) {
        let position = path.as_str().and_then(|it| it.strip_prefix(&prefix)?.split_once(")/"));
        let located = position.and_then(|(index, field)| {
            let sent = workloads.get(index.parse::<usize>().ok()?)?.without_secrets(absent);
            Some(sent.report(field, "").to_string())
        });
        if let Some(located) = located {
            *path = located.trim_end_matches(": ").into();
        }
    }
    Response::json(response.status, &problem)
}
