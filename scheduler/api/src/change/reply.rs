//! Renders the response to a change that succeeded, also for its retries.

use routes::types::{Composed, Started, StartedOperation, StartedRelease, StartedRun};
use scheduler_admission::json::timestamp;
use scheduler_admission::{Body, Context, Request, Response};
use scheduler_core::model::Reply;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The maximum size of the response in a receipt.
const STORED_BYTES_MAX: usize = 64 << 10;

/// The form of a successful response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Success {
    pub(super) status: u16,
    pub(super) body: Body,
    /// Why the run that the request has created cannot start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unsatisfiable: Option<String>,
    /// The response to a Compose file. Its route stores no receipt.
    #[serde(skip)]
    pub(super) composed: Option<Box<Composed>>,
}

impl Success {
    pub(super) fn new(status: u16, body: Body) -> Self {
        Self { status, body, unsatisfiable: None, composed: None }
    }

    /// Returns the form that a receipt stores. The lists of a large body are left empty.
    pub(super) fn encode(&self) -> Box<str> {
        let text = serde_json::to_string(self).unwrap_or_default();
        let Body::Json(body) = &self.body else { return text.into() };
        if text.len() <= STORED_BYTES_MAX {
            return text.into();
        }
        let body = match body {
            Value::Object(fields) => {
                let lists = fields.iter().filter(|(_, it)| it.is_array());
                lists.map(|(key, _)| (key.clone(), Value::Array(Vec::new()))).collect()
            }
            _ => Value::Array(Vec::new()),
        };
        Self::new(self.status, Body::Json(body)).encode()
    }

    pub(super) fn decode(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| Self::new(204, Body::Empty))
    }

    pub(super) fn respond(self, context: Context<'_>, request: &Request, reply: Reply) -> Response {
        let (started, run) = match reply {
            Reply::Deployment { id, version }
            | Reply::Release { deployment: Some((id, version)), .. } => {
                (Some(Started { deployment_id: id.to_string(), version: timestamp(version) }), 0)
            }
            Reply::Run(run) => (None, run),
            Reply::Done | Reply::Release { .. } | Reply::Operation(_) => (None, 0),
        };
        let location = match (&self.body, request.segments().first()) {
            (Body::Service(id) | Body::Created(id), Some(collection)) if self.status == 201 => {
                Some(("location", format!("/v2/{collection}{id}")))
            }
            _ => None,
        };
        let mut response = match self.body {
            Body::Empty | Body::Jobs => Response::new(self.status, Vec::new()),
            Body::Deployment | Body::Created(_) => Response::json(self.status, &started),
            Body::Release => {
                let (deployment_id, version) =
                    started.clone().map(|own| (own.deployment_id, own.version)).unzip();
                let (release, is_new) = if let Reply::Release { number, is_new, .. } = reply {
                    (Some(number), is_new)
                } else {
                    (None, false)
                };
                let started = StartedRelease { release, is_new, deployment_id, version };
                match self.composed {
                    None => Response::json(self.status, &started),
                    Some(mut composed) => {
                        if is_new || started.deployment_id.is_some() {
                            composed.started = started;
                        }
                        composed.started.release = release;
                        Response::json(self.status, &composed)
                    }
                }
            }
            Body::Operation => {
                let operation = if let Reply::Operation(number) = reply {
                    number.to_string()
                } else {
                    String::new()
                };
                Response::json(self.status, &StartedOperation { operation })
            }
            Body::Run => {
                Response::json(self.status, &StartedRun { run, unsatisfiable: self.unsatisfiable })
            }
            Body::Json(body) => Response::json(self.status, &body),
            Body::Service(id) => {
                Response::json(self.status, &marathon::api::changed_service(context, request, &id))
            }
        };
        response.headers.extend(location);
        response.headers.extend(started.map(|it| ("marathon-deployment-id", it.deployment_id)));
        response
    }
}
