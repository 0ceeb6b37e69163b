//! Checks and stores where backups go, and opens the stored secrets.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread;

use backup::api::{Keys, Settings};
use backup::credentials::Pruning;
use backup::credentials::{is_accepted, is_credential};
use backup::listing::Listed;
use backup::restic::{KEYS, Repository, Secrets, check_location};
use platform_state::backups::{
    Command, Comparison, Deletion, Listing, Policy, SECRETS_CONTEXT, State, Storage,
};
use statemachine::cluster::FeatureLevel;

use super::exclusion::LocationLock;
use super::{append_only, tags};
use crate::service::keys;
use crate::service::master::Master;

const INTERVAL_MS: u64 = 86_400_000;
const RETENTION_MS: u64 = 14 * INTERVAL_MS;
const KEY_CHARS_MIN: usize = 20;

pub(super) struct Repositories {
    pub(super) cluster: Repository,
    pub(super) volumes: Repository,
    /// The same two with the credentials that delete from append-only storage.
    pub(super) pruning: Option<[Repository; 2]>,
    /// The recovery key.
    pub(super) key: String,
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
        let both = |location: &str, secrets: &Secrets| {
            [Repository::of_cluster(location, secrets), Repository::of_volumes(location, secrets)]
        };
        let [cluster, volumes] = both(location, secrets);
        let pruning = secrets.pruning.clone().map(|Pruning { repository, environment }| {
            both(&repository, &Secrets { environment, ..secrets.clone() })
        });
        Self { cluster, volumes, pruning, key: secrets.key.clone() }
    }
}

pub(super) fn repositories(master: &Master, policy: &Policy) -> Result<Repositories, String> {
    Ok(Repositories::at(&policy.repository, &secrets(master, policy)?))
}

pub(crate) fn recovery_key(master: &Master, policy: &Policy) -> Result<String, String> {
    Ok(secrets(master, policy)?.key)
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
    let repository = settings.repository.trim_end_matches('/');
    // The location for pruning must never outlast its repository: a restored copy would delete from the original.
    let storage = stored.as_ref().filter(|it| *it.repository == *repository).map(|it| it.storage);
    let (deletion, pruning) =
        deletion(settings, storage.map_or_default(|it| (it.deletion, known.pruning)))?;
    let secrets = Secrets { key: settings.key.clone().unwrap_or(known.key), environment, pruning };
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
        repository: repository.into(),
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
        storage: Storage { deletion, ..storage.unwrap_or_default() },
    };
    Ok((policy, secrets))
}

/// Returns what is to delete expired backups, given what has done that so far.
fn deletion(
    settings: &Settings,
    stored: (Deletion, Option<Pruning>),
) -> Result<(Deletion, Option<Pruning>), String> {
    match (settings.append_only, &settings.pruning) {
        (Some(false), Some(_)) => {
            Err("separate credentials for pruning need append-only storage".into())
        }
        (_, Some(pruning)) => {
            check_location(&pruning.repository)?;
            if let Some(name) =
                pruning.environment.keys().find(|it| !is_credential(&pruning.repository, it))
            {
                return Err(format!(
                    "{name:?} is not one of restic's variables for the location for pruning"
                ));
            }
            Ok((Deletion::Separate, Some(pruning.clone())))
        }
        (Some(true), None) => Ok((Deletion::External, None)),
        (Some(false), None) => Ok((Deletion::Shared, None)),
        (None, None) => Ok(stored),
    }
}

/// Returns the command that applies some settings, once their repositories exist and are this cluster's.
pub(crate) async fn prepare(
    master: &Arc<Master>,
    term: u64,
    settings: &Settings,
) -> Result<Command, String> {
    if super::recovery::is_rehearsal(master) {
        return Err("this cluster is a rehearsal, which takes no backups".into());
    }
    let (mut policy, secrets) = seal(master, term, settings).await?;
    policy.check()?;
    let through = master.committed.machines().scheduler.platform.backups.latest_number();
    let (repositories, own) =
        (Repositories::at(&policy.repository, &secrets), master.keyring.ids());
    let is_own = move |keys: &Keys| {
        keyring::ids_in(&keys.keyring).ok().is_none_or(|it| !it.is_disjoint(&own))
    };
    let opening = tokio::task::spawn_blocking(move || repositories.prepare(is_own));
    let opened = opening.await.unwrap_or_else(|error| Err(error.into()));
    let (format, listing) =
        opened.map_err(|error| format!("cannot use the repository: {error}"))?;
    policy.storage.format = format;
    let has_new_access = settings.append_only.is_some()
        || settings.pruning.is_some()
        || settings.environment.keys().any(|name| is_credential(&policy.repository, name));
    if policy.storage.deletion == Deletion::Shared {
        policy.storage.is_append_only = false;
    } else if has_new_access {
        let checked = append_only::check(Repositories::at(&policy.repository, &secrets)).await;
        let is_confirmed =
            checked.map_err(|error| format!("cannot use the repository: {error}"))?;
        let level = master.committed.machines().cluster.state.cluster.feature_level;
        policy.storage.is_append_only = is_confirmed && level >= FeatureLevel::SAFE_DEFAULTS;
    }
    let policy = Arc::new(policy);
    let comparison = Comparison {
        listing: Arc::new(listing),
        through,
        adopts_before: master.now(),
        restored_at: None,
    };
    Ok(Command::AttachRepository { policy, comparison, takes_over: settings.take_over })
}

impl Repositories {
    /// Creates those that do not exist, and returns their format and content. Blocks.
    fn prepare(&self, is_own: impl FnOnce(&Keys) -> bool) -> io::Result<(u32, Listing)> {
        let list = |repository: &Repository, is_new: bool| -> io::Result<Vec<Listed>> {
            if is_new { Ok(Vec::new()) } else { repository.snapshots(&mut || Ok(())) }
        };
        let _lock = LocationLock::acquire(&self.cluster.url);
        // With a wrong key, this fails before the other is created.
        let is_new = self.cluster.create()?;
        thread::scope(|scope| {
            let volumes = thread::Builder::new().spawn_scoped(scope, || {
                let snapshots = list(&self.volumes, self.volumes.create()?)?;
                Ok::<_, io::Error>((self.volumes.format()?, snapshots))
            })?;
            let cluster = list(&self.cluster, is_new)?;
            let keys = || {
                self.cluster.dump(KEYS, None, |it| {
                    Ok(serde_json::from_reader::<_, Keys>(io::BufReader::new(it))?)
                })
            };
            // A restore takes the latest journal, so two clusters must not share a repository.
            if !cluster.is_empty() && keys().is_ok_and(|keys| !is_own(&keys)) {
                return Err(io::Error::other(
                    "it has the backups of another cluster; choose another, or use `mesolith init --restore`",
                ));
            }
            let (format, volumes) =
                volumes.join().map_err(|_| io::Error::other("a thread has panicked"))??;
            Ok((format, tags::listing(&cluster, &volumes, &self.key)))
        })
    }
}
