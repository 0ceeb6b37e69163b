//! The web UI and its API. Every master serves them from its own committed state.

mod actions;
mod assets;
mod offer_reasons;
pub(crate) mod offline;
mod proxy;
mod reads;
mod sandbox;
mod status;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response};
use query::{Redactor, Viewer};

use super::http::body::{ApiError, Body};
use super::http::caller;
use crate::auth::{Realm, Rights};
use crate::service::master::Master;

pub(crate) async fn answer(master: &Arc<Master>, parts: &Parts, body: Bytes) -> Response<Body> {
    let Some(request) = reads::request(parts, viewer(master, parts)) else {
        return assets::secure(assets::answer(parts), &master.addresses());
    };
    let response = match (&parts.method, request.endpoint.as_str()) {
        (&Method::POST, "call" | "kill") => actions::answer(master, parts, &request, body).await,
        (method, "call" | "kill") => Err(ApiError::MethodNotAllowed("POST", method.to_string())),
        (&Method::GET, "status") => Ok(status::own(master, parts)),
        (&Method::GET, "why-not") => offer_reasons::answer(master, parts, request).await,
        (&Method::GET, "quorum") => Ok(status::quorum(master).await),
        (&Method::GET, "files/browse" | "files/read" | "files/download" | "containers") => {
            sandbox::answer(master, parts, request).await
        }
        // Task commands stay private in a cluster that leaves only the read-only realm open.
        (_, "entry") => match master.access.authenticate(Realm::ReadWrite, &parts.headers).await {
            Ok(_) => reads::answer(&master.queries, parts, request).await,
            Err(error) => Err(error.into()),
        },
        _ => reads::answer(&master.queries, parts, request).await,
    };
    assets::secure(response, &[])
}

fn viewer(master: &Master, parts: &Parts) -> Viewer {
    // A change of the ACLs, by a reload or an authorizer module, invalidates cached responses.
    let acls = master.access.acls(caller::proven(parts));
    let acls = acls.map(|it| blake3::hash(it.to_string().as_bytes()));
    let rights = caller::rights(master, parts);
    let redactor: Redactor = |rights, state| Rights(rights.clone()).redacted(state);
    Viewer {
        cache_key: format!("{acls:?}{}", rights.whose()),
        redactor: (!rights.sees_all()).then_some(redactor),
        rights: rights.0,
    }
}
