//! `/keys`: lists, rotates and imports the encryption keys. No route returns a key.

use bytes::Bytes;
use http::Response;
use scheduler_api::types::{Key, Keys};

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::caller;
use crate::service::keys::{self, KeyError};
use crate::service::master::Master;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let (master, term) = (call.master, call.term()?);
    serve! { call;
        KEYS => list(master).await,
        ROTATE_KEY => report(master, keys::rotate(master, term, caller::operator(call.parts)).await).await?,
        IMPORT_KEYS => report(master, import(master, term, call.body.clone()).await).await?,
    }
}

async fn report(master: &Master, changed: Result<(), KeyError>) -> Result<Keys, ApiError> {
    changed.map_err(|error| match error {
        KeyError::Keyring(keyring::Error::Malformed(_)) => ApiError::BadRequest(error.to_string()),
        KeyError::Deposed => ApiError::Unavailable(error.to_string()),
        _ => ApiError::Conflict(error.to_string()),
    })?;
    Ok(list(master).await)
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
