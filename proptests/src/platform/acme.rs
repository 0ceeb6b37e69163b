//! An ACME server. It checks that the masters use only the accounts and orders that they have committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::ingress::Failure;
use journal::runtime;
use platform_state::Sealed;
use platform_state::ingress::{Acme, Certificate, Challenge, Order, State};

use super::proxies::Proxies;
use crate::invariants::platform::plaintext;
use crate::invariants::{Violation, require};

/// The lifetime of the certificates that it issues.
pub(crate) const LIFETIME_MS: u64 = 90 * 86_400_000;
/// The documented time after which the leader requests a validation even if a proxy lacks the challenge.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Server {
    /// The number of the latest account.
    accounts: u64,
    /// The accounts up to this number no longer exist.
    lost: u64,
    committed_accounts: BTreeSet<u64>,
    /// By their URLs, which also serve as the tokens of their challenges and as the chains of their certificates.
    orders: BTreeMap<String, Placed>,
}

#[derive(Debug)]
struct Placed {
    account: u64,
    host: Arc<str>,
    key: u64,
    at: Instant,
    is_committed: bool,
    /// The result of its validation.
    is_valid: Option<bool>,
}

fn account_of(acme: &Acme) -> u64 {
    acme.account.as_ref().map_or(0, plaintext)
}

fn rejection(cause: &str) -> Failure {
    Failure { is_final: true, ..Failure::temporary(cause) }
}

impl Server {
    pub(super) fn committed(&mut self, state: &State) {
        self.committed_accounts
            .extend(state.acme.iter().flat_map(|acme| &acme.account).map(plaintext));
        for order in state.orders.values() {
            if let Some(placed) = self.orders.get_mut(&order.url) {
                placed.is_committed = true;
            }
        }
    }

    pub(super) fn lose_accounts(&mut self) {
        self.lost = self.accounts;
    }

    pub(super) fn register(&mut self) -> u64 {
        self.accounts += 1;
        self.accounts
    }

    pub(super) fn place(
        &mut self,
        acme: &Acme,
        host: Arc<str>,
        key: Sealed,
    ) -> Result<Order, Failure> {
        let (account, url) = (self.authenticate(acme)?, format!("order-{}", self.orders.len()));
        let placed = Placed {
            account,
            host,
            key: plaintext(&key),
            at: runtime::now(),
            is_committed: false,
            is_valid: None,
        };
        self.orders.insert(url.clone(), placed);
        Ok(Order {
            challenge: Some(Challenge { token: url.clone(), response: url.clone() }),
            url,
            key,
        })
    }

    /// Validates and finalizes an order unless that has happened, and returns its chain.
    pub(super) fn complete(
        &mut self,
        acme: &Acme,
        url: &str,
        is_served: bool,
    ) -> Result<String, Failure> {
        let account = self.authenticate(acme)?;
        let placed = self.orders.get_mut(url).filter(|placed| placed.account == account);
        let placed = placed.ok_or_else(|| rejection("the account has no such order"))?;
        placed
            .is_valid
            .get_or_insert(is_served)
            .then(|| url.to_owned())
            .ok_or_else(|| rejection("the validation has failed"))
    }

    fn authenticate(&self, acme: &Acme) -> Result<u64, Failure> {
        let missing =
            || Failure { is_account_missing: true, ..rejection("the account does not exist") };
        Some(account_of(acme)).filter(|account| *account > self.lost).ok_or_else(missing)
    }

    /// Returns whether it has issued this certificate for this host and key.
    pub(super) fn has_issued(&self, host: &str, certificate: &Certificate) -> bool {
        self.orders.get(&certificate.chain).is_some_and(|placed| {
            placed.is_valid == Some(true)
                && *placed.host == *host
                && placed.key == plaintext(&certificate.key)
        })
    }

    pub(super) fn check_account(&self, acme: &Acme) -> Result<(), Violation> {
        let account = account_of(acme);
        require(
            self.committed_accounts.contains(&account),
            "only a committed account places orders",
            || format!("account {account}"),
        )
    }

    pub(super) fn check_validation(&self, url: &str, proxies: &Proxies) -> Result<(), Violation> {
        let placed = self.orders.get(url);
        require(
            placed.is_some_and(|placed| placed.is_committed),
            "only a committed order is validated",
            || url.to_owned(),
        )?;
        let is_late = placed.is_some_and(|placed| runtime::elapsed(placed.at) >= CHALLENGE_TIMEOUT);
        require(
            is_late || proxies.have_received(url),
            "the proxies have a challenge before its validation",
            || url.to_owned(),
        )
    }
}
