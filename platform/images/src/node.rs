//! An agent's part: it serves its blobs to the holders of tickets, and fetches those of other agents.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use protocol::tls::Tls;
use tempfile::NamedTempFile;

use crate::api::Source;
use crate::blob::{Error, Key};
use crate::peer::{self, Body, Call, PROMPT_TIMEOUT, TICKET};
use crate::server;
use crate::store::{Store, blocking};

/// The maximum size of a list of sources.
const SOURCES_BYTES_MAX: usize = 64 << 10;
/// How long an agent may take to verify a blob that another has found corrupt.
const CHECK_TIMEOUT: Duration = Duration::from_secs(600);

/// The blobs of one agent.
#[derive(Clone, Debug)]
pub struct Node {
    store: Store,
    tls: Option<Tls>,
}

impl Node {
    /// Keeps blobs in `directory`, and incomplete ones in `staging`. It creates both when it needs them.
    pub fn new(directory: PathBuf, staging: PathBuf, tls: Option<Tls>) -> Self {
        Self { store: Store { directory, staging, reserved_bytes: 0 }, tls }
    }

    /// Leaves this much further disk space free.
    #[must_use]
    pub fn reserving(mut self, bytes: u64) -> Self {
        self.store.reserved_bytes = bytes;
        self
    }

    /// Serves a request below `/images`. `token` is that of the agent's session, and `on_admission` is called if the
    /// request has a valid ticket.
    pub async fn serve(
        &self,
        request: Request<Incoming>,
        token: Option<&str>,
        on_admission: impl FnOnce(),
    ) -> Response<Body> {
        let call = Call::parse(request.method(), request.uri().path());
        let proof = token.zip(request.headers().get(TICKET));
        let is_allowed = |it: &Call| {
            proof.is_some_and(|(token, ticket)| it.is_allowed(token, ticket.as_bytes()))
        };
        let Some(call) = call.filter(is_allowed) else {
            return server::text(
                StatusCode::FORBIDDEN,
                "The request has no ticket from the current leader",
            );
        };
        on_admission();
        let served = Box::pin(self.execute(call, request.into_body())).await;
        served.unwrap_or_else(|error| server::text(error.status(), error.to_string()))
    }

    async fn execute(&self, call: Call, body: Incoming) -> Result<Response<Body>, Error> {
        let store = &self.store;
        match call {
            Call::List => {
                let store = store.clone();
                let inventory = blocking(move || store.inventory()).await?;
                return Ok(server::text(
                    StatusCode::OK,
                    serde_json::to_vec(&inventory).unwrap_or_default(),
                ));
            }
            Call::Read(key) => return Ok(server::file(&store.path(&key)).await?),
            Call::Check(key) => store.check(&key).await?,
            Call::Write(key) => store.keep(&key, store.receive(&key, body).await?).await?,
            Call::Copy(key) => {
                let sources = peer::read(body, SOURCES_BYTES_MAX).await?;
                let sources: Vec<Source> = serde_json::from_slice(&sources)
                    .map_err(|error| Error::Invalid(error.to_string()))?;
                store.keep(&key, self.download(&key, &sources).await?).await?;
            }
            Call::Delete(key) => store.remove(&key).await?,
        }
        Ok(server::text(StatusCode::OK, ""))
    }

    /// Puts a verified blob at `destination`, from this agent's store or else from the first source that has it.
    pub async fn fetch(
        &self,
        key: &Key,
        sources: &[Source],
        destination: &Path,
    ) -> Result<(), Error> {
        if self.store.check(key).await.is_ok()
            && tokio::fs::hard_link(self.store.path(key), destination).await.is_ok()
        {
            return Ok(());
        }
        self.download(key, sources).await?.persist(destination).map_err(|it| it.error)?;
        Ok(())
    }

    async fn download(&self, key: &Key, sources: &[Source]) -> Result<NamedTempFile, Error> {
        let (read, mut causes) = (Call::Read(key.clone()), Vec::new());
        for source in sources {
            let response =
                read.send_within(PROMPT_TIMEOUT * 2, (source, self.tls.as_ref()), Vec::new()).await;
            let received = match response {
                Ok(response) => self.store.receive(key, response.into_body()).await,
                Err(error) => Err(Error::Unavailable(error.to_string())),
            };
            match received {
                Ok(_) | Err(Error::Full(_)) => return received,
                Err(Error::Invalid(cause)) => {
                    causes.push(format!("agent {}: {cause}", source.endpoint.hostname));
                    let (check, source, tls) =
                        (Call::Check(key.clone()), source.clone(), self.tls.clone());
                    tokio::spawn(async move {
                        let _ = check
                            .send_within(CHECK_TIMEOUT, (&source, tls.as_ref()), Vec::new())
                            .await;
                    });
                }
                Err(error) => causes.push(error.to_string()),
            }
        }
        let cause =
            if causes.is_empty() { "no connected agent has it".into() } else { causes.join("; ") };
        Err(Error::Unavailable(format!("cannot fetch {}: {cause}", key.digest())))
    }
}
