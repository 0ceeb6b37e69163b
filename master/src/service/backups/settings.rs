//! Checks and stores where backups go, and opens the stored secrets.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use backup::api::{Keys, Settings};
use backup::credentials::{is_accepted, is_credential};
use backup::restic::{KEYS, Repository, Secrets, check_location};
use platform_state::backups::{Policy, SECRETS_CONTEXT, State};

use crate::service::keys;
use crate::service::master::Master;

const INTERVAL_MS: u64 = 86_400_000;
const RETENTION_MS: u64 = 14 * INTERVAL_MS;
const KEY_CHARS_MIN: usize = 20;

pub(super) struct Repositories {
    pub(super) cluster: Repository,
    pub(super) volumes: Repository,
}

fn secrets(master: &Master, policy: &Policy) -> Result<Secrets, String> {
    let failed = |cause: String| {
        format!("cannot decrypt the recovery key ({cause}); run `mesolith backup enable` with it")
    };
    let opened = master
        .keyring
        .open(SECRETS_CONTEXT, &policy.secrets)
        .map_err(|error| failed(error.to_string()))?;
    serde_json::from_slice(&opened).map_err(|_| failed("it is malformed".into()))
}

impl Repositories {
    fn at(location: &str, secrets: &Secrets) -> Self {
        Self {
            cluster: Repository::of_cluster(location, secrets),
            volumes: Repository::of_volumes(location, secrets),
        }
    }
}

pub(super) fn repositories(master: &Master, policy: &Policy) -> Result<Repositories, String> {
    Ok(Repositories::at(&policy.repository, &secrets(master, policy)?))
}

/// Opens the repository of the volumes for reading.
pub(crate) fn volumes(master: &Master, policy: &Policy) -> Result<Repository, String> {
    Ok(Repository { is_read_only: true, ..repositories(master, policy)?.volumes })
}

/// Returns a text that changes with the location or the secrets, but not when those are sealed again.
pub(super) fn fingerprint(master: &Master, state: &State) -> Result<String, String> {
    let policy = state.policy.as_ref().ok_or("backups are off")?;
    let access = serde_json::to_vec(&(&policy.repository, secrets(master, policy)?));
    Ok(pki::fingerprint(&access.unwrap_or_default()))
}

/// Returns the policy for some settings, with the stored values for those that they omit.
pub(super) async fn seal(
    master: &Master,
    term: u64,
    settings: &Settings,
) -> Result<(Policy, Secrets), String> {
    check_location(&settings.repository)?;
    let stored = master.committed.machines().scheduler.platform.backups.policy.clone();
    let known = stored.as_ref().and_then(|it| secrets(master, it).ok()).unwrap_or_default();
    let needed = |mut environment: BTreeMap<String, String>| {
        environment.retain(|name, _| is_credential(&settings.repository, name));
        environment
    };
    let given = needed(settings.environment.clone());
    let environment = if given.is_empty() { needed(known.environment) } else { given };
    let secrets = Secrets { key: settings.key.clone().unwrap_or(known.key), environment };
    if secrets.key.chars().count() < KEY_CHARS_MIN {
        return Err(format!("a recovery key of at least {KEY_CHARS_MIN} characters is required"));
    } else if let Some(name) = settings.environment.keys().find(|name| !is_accepted(name)) {
        return Err(format!("{name:?} is not one of restic's variables for credentials"));
    }
    let sealed = keys::seal(
        master,
        term,
        SECRETS_CONTEXT,
        &serde_json::to_vec(&secrets).unwrap_or_default(),
    )
    .await;
    let policy = Policy {
        repository: settings.repository.trim_end_matches('/').into(),
        secrets: sealed.map_err(|error| error.to_string())?,
        interval_ms: settings
            .interval_ms
            .or(stored.as_ref().map(|it| it.interval_ms))
            .unwrap_or(INTERVAL_MS),
        retention_ms: settings
            .retention_ms
            .or(stored.as_ref().map(|it| it.retention_ms))
            .unwrap_or(RETENTION_MS),
        is_paused: false,
        is_rehearsal: false,
    };
    Ok((policy, secrets))
}

/// Returns the policy for some settings, once its repositories exist and are this cluster's.
pub(crate) async fn prepare(
    master: &Arc<Master>,
    term: u64,
    settings: &Settings,
) -> Result<Policy, String> {
    if super::recovery::is_rehearsal(master) {
        return Err("this cluster is a rehearsal, which takes no backups".into());
    }
    let (policy, secrets) = seal(master, term, settings).await?;
    policy.check()?;
    let (Repositories { cluster, volumes }, own) =
        (Repositories::at(&policy.repository, &secrets), master.keyring.ids());
    let creation = tokio::task::spawn_blocking(move || {
        if !cluster.create()? {
            // A restore takes the latest journal, so two clusters must not share a repository.
            let stored = cluster.dump(KEYS, None, |it| {
                Ok(serde_json::from_reader::<_, Keys>(io::BufReader::new(it))?)
            });
            if stored
                .ok()
                .and_then(|it| keyring::ids_in(&it.keyring).ok())
                .is_some_and(|it| it.is_disjoint(&own))
            {
                return Err(io::Error::other(
                    "it has the backups of another cluster; choose another, or use `mesolith init --restore`",
                ));
            }
        }
        volumes.create()
    });
    let created = creation.await.unwrap_or_else(|error| Err(error.into()));
    created.map(|_| policy).map_err(|error| format!("cannot use the repository: {error}"))
}
