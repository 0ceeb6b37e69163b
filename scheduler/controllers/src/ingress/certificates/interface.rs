//! The reports, orders and outcomes of the certificate controller.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::Sealed;
use platform_state::ingress::{self, Acme, Authority, Certificate};
use statemachine::Time;

use crate::ingress::Failure;
use crate::ingress::proxies::{Proxy, Version};

pub(super) type Round<'a> = crate::Round<'a, Order, Outcome>;

/// What the controller needs besides the state.
#[derive(Debug, Default)]
pub struct Reports {
    /// The tokens of the challenges that the leader has published.
    pub challenges: BTreeSet<String>,
    /// A version of the configuration that has those challenges.
    pub version: Version,
    pub proxies: Vec<Proxy>,
    /// Whether this cluster is a trial restore of another, or may turn out to be one when its restore is complete.
    pub is_rehearsal: bool,
    /// The length of the validity that [`Order::Sign`] gives.
    pub signed_validity_ms: u64,
}

/// Work that needs keys or the ACME server.
#[derive(Debug)]
pub enum Order {
    /// Generates the cluster's CA for host certificates.
    CreateAuthority,
    /// Signs a certificate with that CA, at a date.
    Sign { host: Arc<str>, authority: Arc<Authority>, at: Time },
    /// Creates an account.
    Register { acme: Arc<Acme> },
    /// Places an ACME order, which the server does not validate yet. The server has issued `replaced`.
    Place { host: Arc<str>, acme: Arc<Acme>, replaced: Option<Arc<Certificate>> },
    /// Has an ACME order validated and finalized, as far as that is still needed, and downloads its certificate.
    Complete { host: Arc<str>, acme: Arc<Acme>, order: Arc<ingress::Order> },
}

/// What a successful order has produced. All keys are sealed.
#[derive(Debug)]
pub enum Product {
    Authority(Authority),
    Account(Sealed),
    Order(ingress::Order),
    Certificate(Certificate),
}

/// The result of an [`Order`].
pub type Outcome = Result<Product, Failure>;

/// A line for the master's log.
#[derive(Debug, PartialEq, Eq)]
pub enum Notice {
    Obtained { host: Arc<str> },
    OrderFailed { host: Arc<str>, cause: String },
    SigningFailed { host: Arc<str>, cause: String },
}
