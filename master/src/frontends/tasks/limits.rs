//! Limits the requests that a master relays to agents, each of which holds a connection to one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use statemachine::Principal;

use crate::frontends::http::body::ApiError;

const OPEN_MAX: usize = 1024;
const OPEN_PER_PRINCIPAL_MAX: usize = 256;

static OPEN: Mutex<BTreeMap<Option<Principal>, usize>> = Mutex::new(BTreeMap::new());

/// Counts one request until it is dropped.
#[derive(Debug)]
pub(super) struct Slot(Option<Principal>);

impl Slot {
    pub(super) fn take(principal: Option<&Principal>) -> Result<Self, ApiError> {
        let (mut open, principal) =
            (OPEN.lock().unwrap_or_else(PoisonError::into_inner), principal.cloned());
        if open.get(&principal) >= Some(&OPEN_PER_PRINCIPAL_MAX)
            || open.values().sum::<usize>() >= OPEN_MAX
        {
            let text = format!(
                "This master relays at most {OPEN_PER_PRINCIPAL_MAX} streams per principal, and {OPEN_MAX} in all; \
                 close some"
            );
            return Err(ApiError::TooMany(Duration::from_secs(1), text));
        }
        *open.entry(principal.clone()).or_default() += 1;
        Ok(Self(principal))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.remove(&self.0).filter(|it| *it > 1) {
            open.insert(self.0.take(), count - 1);
        }
    }
}
