//! Requests renewal information from the ACME server for its controller.

use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::Adapter;
use controllers::ingress::Failure;
use controllers::ingress::renewals::{Advice, Renewals, Request};
use futures::future::BoxFuture;
use ingress::acme::Client;
use platform_state::ingress::Acme;
use scheduler_core::{State, View};
use statemachine::Time;
use tokio::sync::Mutex;

use super::orders::{connect, failure};
use super::store::Store;
use crate::service::master::Master;

/// How long requests share a client, which has read the server's directory once.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(30);

/// The adapter of [`Renewals`].
pub(crate) struct RenewalAdapter {
    master: Arc<Master>,
    connection: Arc<Mutex<Option<Connection>>>,
}

struct Connection {
    client: Client,
    acme: Arc<Acme>,
    opened_at: Instant,
}

impl RenewalAdapter {
    pub(crate) fn new(master: Arc<Master>) -> Self {
        Self { master, connection: Arc::default() }
    }
}

impl Adapter<Renewals> for RenewalAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.ingress.acme.is_some()
    }

    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(
        &self,
        term: u64,
        Request { acme, certificate }: Request,
    ) -> BoxFuture<'static, Result<Advice, Failure>> {
        let (master, shared) = (self.master.clone(), self.connection.clone());
        Box::pin(async move {
            let (store, mut shared) = (Store { master: &master, term }, shared.lock().await);
            let connection = match shared.take() {
                Some(open) if open.acme == acme && open.opened_at.elapsed() < CLIENT_AGE_MAX => {
                    open
                }
                _ => Connection {
                    client: connect(store, &acme).await.map_err(failure)?,
                    acme,
                    opened_at: Instant::now(),
                },
            };
            let advice = connection.client.advice(&certificate.chain).await.map_err(failure)?;
            *shared = Some(connection);
            Ok(Advice {
                renew_at: advice.renew_at.map(|seconds| Time(seconds * 1000)),
                check_after_ms: advice.check_after.as_millis() as u64,
            })
        })
    }

    fn publish(&self, _: u64, failure: Option<Failure>) {
        if let Some(Failure { cause: error, .. }) = failure {
            tracing::warn!(%error, "cannot get renewal information; the renewals keep their times");
        }
    }
}
