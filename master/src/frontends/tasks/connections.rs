//! Reuses a master's connections to agents. Each request has its own credentials and confinement, and is sent at most once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use http_client::Pool;
use protocol::tls::Trust;
use tokio::runtime::{Handle, Id};

/// The maximum size of a request's body on a shared connection, which fails if a busy agent stops reading.
pub(super) const SHARED_BYTES_MAX: usize = 32 << 10;
/// How long an agent may take to accept a connection, or to acknowledge a request on one that has died silently.
const ACK_TIMEOUT: Duration = Duration::from_secs(10);
/// No request starts on an older connection, so both certificates are verified again this often.
const AGE_MAX: Duration = Duration::from_secs(60);
/// A read of the whole cluster leaves idle connections to at most this many agents.
const AGENTS_MAX: usize = 256;

/// The connections that were opened since some time.
struct Generation {
    began: Instant,
    /// By runtime, address and hostname, each with the TLS settings that have verified it.
    pools: HashMap<(Id, String, String), (Option<Trust>, Pool)>,
}

static CURRENT: Mutex<Option<Generation>> = Mutex::new(None);

/// Returns the connections to an agent that were opened with the current TLS settings.
pub(super) fn pool(address: &str, hostname: &str, trust: Option<Trust>) -> Pool {
    let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
    current.take_if(|generation| generation.began.elapsed() > AGE_MAX);
    let start = || Generation { began: Instant::now(), pools: HashMap::new() };
    let pools = &mut current.get_or_insert_with(start).pools;
    let key = (Handle::current().id(), address.to_owned(), hostname.to_owned());
    let settings = |trust: Option<&Trust>| trust.map(|it| Arc::as_ptr(it.connector.config()));
    if let Some((known, pool)) = pools.get(&key)
        && settings(known.as_ref()) == settings(trust.as_ref())
    {
        return pool.clone();
    }
    let pool =
        Pool::new(address, Some(hostname), trust.as_ref().map(|it| &it.connector), ACK_TIMEOUT);
    if pools.len() >= AGENTS_MAX {
        pools.clear();
    }
    pools.insert(key, (trust, pool.clone()));
    pool
}
