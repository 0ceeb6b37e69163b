//! Opens ZooKeeper sessions and chooses the ACL of new znodes.

use std::fmt;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zookeeper_client::{Acl, Acls, Client, CreateMode, Error, Permission, SessionState};

/// The session timeout that Mesos uses by default.
pub(crate) const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a failed operation is retried.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// An unresponsive server is abandoned after this long, however long the session timeout is.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(4);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Servers negotiate a far lower timeout; this only keeps the request within the protocol's range.
const SESSION_TIMEOUT_MAX: Duration = Duration::from_hours(24);

static WORLD_READ_CREATOR_ALL: [Acl; 2] = [
    Acl::new_const(Permission::READ, "world", "anyone"),
    Acl::new_const(Permission::ALL, "auth", ""),
];

/// ZooKeeper servers and the credentials for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ensemble {
    /// A connection string: `host:port`, separated by commas.
    pub servers: String,
    /// Credentials, unless the session is anonymous.
    pub auth: Option<Auth>,
}

/// ZooKeeper credentials. `Debug` omits the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Auth {
    /// The authentication scheme, usually `digest`.
    pub scheme: String,
    /// For `digest`, `user:password`.
    pub credentials: Vec<u8>,
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth").field("scheme", &self.scheme).finish_non_exhaustive()
    }
}

impl Ensemble {
    /// Opens a session, trying each server once. The session then reconnects by itself until it expires.
    pub async fn connect(&self, session_timeout: Duration) -> Result<Client, Error> {
        // Many Mesos installations run ZooKeeper 3.4, which lacks the newer opcodes.
        let mut connector = Client::connector()
            .with_server_version(3, 4, 0)
            .with_session_timeout(session_timeout.min(SESSION_TIMEOUT_MAX))
            .with_connection_timeout(CONNECTION_TIMEOUT)
            .with_fail_eagerly();
        if let Some(auth) = &self.auth {
            connector = connector.with_auth(&auth.scheme, &auth.credentials);
        }
        Box::pin(connector.connect(&self.servers)).await
    }

    /// Retries until a session is open, and logs the first failure.
    pub(crate) async fn connect_with_retry(&self, session_timeout: Duration) -> Client {
        let mut logged = false;
        loop {
            match self.connect(session_timeout).await {
                Ok(client) => return client,
                Err(error) if !logged => {
                    tracing::warn!(servers = self.servers, %error, "cannot connect to ZooKeeper; retrying");
                    logged = true;
                }
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns the ACL that Mesos sets: with credentials, only the creator may write.
    fn acls(&self) -> Acls<'static> {
        if self.auth.is_some() { Acls::new(&WORLD_READ_CREATOR_ALL) } else { Acls::anyone_all() }
    }

    /// Creates a znode and any missing ancestors. Returns the sequence number if `mode` is sequential.
    pub async fn create(
        &self,
        client: &Client,
        path: &str,
        data: &[u8],
        mode: CreateMode,
    ) -> Result<i64, Error> {
        let options = mode.with_acls(self.acls());
        let mut created = client.create(path, data, &options).await;
        if let (Err(Error::NoNode), Some((parent, _))) = (&created, path.rsplit_once('/')) {
            client.mkdir(parent, &CreateMode::Persistent.with_acls(self.acls())).await?;
            created = client.create(path, data, &options).await;
        }
        created.map(|(_, sequence)| sequence.into_i64())
    }
}

/// Completes when a session should be replaced: it has ended, or has been disconnected for ten seconds.
///
/// The client's own reconnection delay doubles up to the session timeout, which may be minutes.
pub(crate) async fn session_lost(client: Client) {
    let mut watcher = client.state_watcher();
    loop {
        match watcher.state() {
            state if state.is_terminated() => return,
            SessionState::Disconnected => {
                if timeout(RECONNECT_TIMEOUT, watcher.changed()).await.is_err() {
                    return;
                }
            }
            _ => _ = watcher.changed().await,
        }
    }
}
