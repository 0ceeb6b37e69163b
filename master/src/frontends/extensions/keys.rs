//! `/keys`: lists, rotates and imports the encryption keys. No route returns a key.

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response};
use scheduler_api::permissions::check_administrator;
use scheduler_api::types::{Key, Keys};

use crate::frontends::http::body::{ApiError, Body, json};
use crate::frontends::http::{caller, leader};
use crate::service::keys::{self, KeyError};
use crate::service::master::Master;

pub(crate) async fn handle(
    master: &Master,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    check_administrator(&caller::permissions(master, parts)).map_err(ApiError::Forbidden)?;
    let term = leader::leading(master, &parts.uri)?;
    let action = parts.uri.path().split_once("keys").map_or("", |(_, it)| it.trim_matches('/'));
    let changed = match (&parts.method, action) {
        (&Method::GET, "") => Ok(()),
        (&Method::POST, "rotate") => keys::rotate(master, term, caller::operator(parts)).await,
        (&Method::POST, "import") => import(master, term, body).await,
        (method, "") => return Err(ApiError::MethodNotAllowed("GET", method.to_string())),
        (method, "rotate" | "import") => {
            return Err(ApiError::MethodNotAllowed("POST", method.to_string()));
        }
        _ => return Err(ApiError::NotFound),
    };
    changed.map_err(|error| match error {
        KeyError::Keyring(keyring::Error::Malformed(_)) => ApiError::BadRequest(error.to_string()),
        KeyError::Deposed => ApiError::Unavailable(error.to_string()),
        _ => ApiError::Conflict(error.to_string()),
    })?;
    Ok(json(serde_json::to_vec(&list(master).await).unwrap_or_default()))
}

async fn import(master: &Master, term: u64, body: Bytes) -> Result<(), KeyError> {
    let keyring = master.keyring.clone();
    let imported =
        tokio::task::spawn_blocking(move || keyring.import(&String::from_utf8_lossy(&body)));
    let count = imported.await.map_err(|_| KeyError::Deposed)??;
    tracing::info!(count, "imported encryption keys");
    keys::reseal(master, term).await
}

async fn list(master: &Master) -> Keys {
    let (members, machines) = (keys::share(master).await, master.committed.machines());
    let (sealed, active) =
        (machines.scheduler.platform.sealed(), machines.scheduler.platform.secrets.key);
    let mut ids = master.keyring.ids();
    ids.extend(sealed.iter().map(|it| it.key).chain(active));
    let key = |id: u64| {
        let lacking = members.iter().filter(|(_, held)| !held.contains(&id));
        Key {
            id: format!("{id:016x}"),
            active: active == Some(id),
            values: sealed.iter().filter(|it| it.key == id).count(),
            missing_on: lacking.map(|(member, _)| member.address.clone()).collect(),
        }
    };
    Keys { keys: ids.into_iter().map(key).collect() }
}
