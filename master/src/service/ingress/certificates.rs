//! Connects the certificate controller to the proxies, the keyring and the ACME server.

use std::sync::Arc;

use controllers::Adapter;
use controllers::ingress::certificates::{Certificates, Notice, Order, Outcome, Reports};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, select};
use ingress::certificates::SIGNED_VALIDITY;
use ingress::config::Entry;
use scheduler_core::{State, View};

use super::source::key;
use super::store::Store;
use super::{orders, reports};
use crate::leader::changes_of;
use crate::service::backups::recovery;
use crate::service::master::Master;

/// The adapter of [`Certificates`].
pub(crate) struct CertificateAdapter(pub(crate) Arc<Master>);

impl Adapter<Certificates> for CertificateAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.platform.ingress.hosts.is_empty()
    }

    fn reports(&self, state: &State, _: View<'_>) -> Reports {
        let (master, orders) = (&*self.0, &state.platform.ingress.orders);
        let table = master.feed.published.borrow().table.clone();
        let version = reports::version(master.ingress.lock().version);
        let challenges =
            orders.keys().filter_map(|host| match table.get::<Entry>(&key("challenge", host))? {
                Entry::Challenge { token, .. } => Some(token),
                _ => None,
            });
        Reports {
            challenges: challenges.collect(),
            version,
            proxies: if orders.is_empty() { Vec::new() } else { reports::observe(master, state) },
            is_rehearsal: recovery::is_rehearsal(master),
            signed_validity_ms: SIGNED_VALIDITY * 1000,
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        Box::pin(select(
            changes_of(self.0.feed.reported(|all| all.ingress.is_some())),
            changes_of(self.0.feed.published.subscribe()),
        ))
    }

    fn perform(&self, term: u64, order: Order) -> BoxFuture<'static, Outcome> {
        let master = self.0.clone();
        Box::pin(async move {
            Box::pin(orders::perform(Store { master: &master, term }, order))
                .await
                .map_err(orders::failure)
        })
    }

    fn publish(&self, _: u64, notices: Vec<Notice>) {
        for notice in notices {
            match notice {
                Notice::Obtained { host } => tracing::info!(%host, "obtained a certificate"),
                Notice::OrderFailed { host, cause } => {
                    tracing::warn!(%host, cause, "cannot obtain a certificate");
                }
                Notice::SigningFailed { host, cause } => {
                    tracing::warn!(%host, cause, "cannot sign a certificate");
                }
            }
        }
    }
}
