//! Keeps a daemon's certificate, trusted CAs and list of masters current, with one long poll to the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::api::{self, Cluster};
use crate::client::{Client, ClientError, follow_rotations};
use crate::clock::now;
use crate::encoding::random;
use crate::{Error, NodeDir};

/// The pause between two requests. It doubles while they fail, or yield one certificate after another.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often the certificate is checked for a change by `mesolith join`, during a long poll.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of failures that are not logged, as during an election.
const SILENT_FAILURES: u32 = 7;

/// Makes a daemon reread its certificate and CAs.
pub type Reload = Arc<dyn Fn() + Send + Sync>;

/// The renewal of one daemon.
pub struct Renewal {
    dir: NodeDir,
    reload: Reload,
    masters: watch::Sender<Vec<String>>,
    /// The CAs and the certificate that the daemon uses.
    loaded: (String, String),
    leader: Option<String>,
    seen: String,
    is_rejected: Arc<AtomicBool>,
}

impl std::fmt::Debug for Renewal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewal").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Renewal {
    /// Prepares the renewal. Call it right after the daemon has loaded its files.
    pub fn new(dir: NodeDir, reload: Reload) -> Self {
        let masters = watch::Sender::new(dir.masters().unwrap_or_default());
        let loaded = (dir.trusted().unwrap_or_default(), dir.certificate().unwrap_or_default());
        // The other daemon of this host may have replaced a file since it was loaded.
        reload();
        let is_rejected = Arc::default();
        Self { dir, reload, masters, loaded, leader: None, seen: String::new(), is_rejected }
    }

    /// Records in a flag whether the leader's latest response has rejected this node, as it does after its removal.
    #[must_use]
    pub fn reporting_to(self, is_rejected: Arc<AtomicBool>) -> Self {
        Self { is_rejected, ..self }
    }

    /// Returns the masters' addresses, which follow changes of the quorum.
    pub fn masters(&self) -> watch::Receiver<Vec<String>> {
        self.masters.subscribe()
    }

    /// Renews until dropped.
    pub async fn run(mut self) {
        let (mut unsettled, mut logged) = (0, String::new());
        loop {
            let result = self.poll().await;
            if matches!(result, Ok(_) | Err(ClientError::Rejected(_))) {
                self.is_rejected.store(result.is_err(), Ordering::Relaxed);
            }
            match result {
                Ok(false) => (unsettled, logged) = (0, String::new()),
                Ok(true) => unsettled += 1,
                Err(error) => {
                    unsettled += 1;
                    follow_rotations(&self.dir, &error).await;
                    let is_due = unsettled > SILENT_FAILURES
                        || !matches!(error, ClientError::Unavailable(_));
                    if is_due && logged != error.to_string() {
                        logged = error.to_string();
                        tracing::warn!(%error, "cannot check this node's certificate with the leader; retrying");
                    }
                }
            }
            let limit = (PAUSE_MIN * (1 << unsettled.min(10))).min(PAUSE_MAX);
            sleep(limit.mul_f64(0.5 + f64::from(random::<1>()[0]) / 512.0)).await;
        }
    }

    /// Waits for one response of the leader and applies it. Returns whether it had a certificate.
    async fn poll(&mut self) -> Result<bool, ClientError> {
        let client = self.synchronize(None).await?;
        let masters = self.leader.take().into_iter().chain(self.masters.borrow().clone()).collect();
        let (request, hold) = (
            api::Renew {
                seen: self.seen.clone(),
                wants_node: false,
                release: Some(env!("CARGO_PKG_VERSION").into()),
            },
            Duration::from_millis(api::HOLD_MAX_MS),
        );
        let (leader, cluster) = tokio::select! {
            response = client.post(masters, api::RENEW, &request, hold) => response?,
            () = self.certificate_change() => return Ok(false),
        };
        let (version, is_renewed) = (cluster.version.clone(), cluster.certificate.is_some());
        self.synchronize(Some(cluster)).await?;
        (self.leader, self.seen) = (Some(leader), version);
        if is_renewed {
            tracing::info!("renewed this node's certificate");
        }
        Ok(is_renewed)
    }

    /// Waits until the file has another certificate than the daemon uses.
    async fn certificate_change(&self) {
        loop {
            sleep(FILE_CHECK_INTERVAL).await;
            if self.dir.certificate().is_ok_and(|current| current != self.loaded.1) {
                return;
            }
        }
    }

    /// Stores a response, and reloads the files if this daemon or the host's other one has changed them.
    async fn synchronize(&mut self, response: Option<Cluster>) -> Result<Client, Error> {
        let (dir, reload, loaded) = (self.dir.clone(), self.reload.clone(), self.loaded.clone());
        let synchronized = spawn_blocking(move || {
            response.iter().try_for_each(|it| dir.install(it))?;
            if let Err(error) = dir.renew_locally(now()) {
                tracing::warn!(%error, "cannot renew this master's certificates");
            }
            let current = (dir.trusted()?, dir.certificate()?);
            if current != loaded {
                reload();
            }
            Ok::<_, Error>((
                Client::new(&current.0, &current.1, &dir.key()?)?,
                current,
                dir.masters()?,
            ))
        });
        let (client, loaded, masters) =
            synchronized.await.map_err(|error| Error::Invalid(error.to_string()))??;
        self.loaded = loaded;
        self.masters.send_if_modified(|known| std::mem::replace(known, masters) != *known);
        Ok(client)
    }
}
