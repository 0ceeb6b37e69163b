//! The results of recent requests, which make a retry with the same `Idempotency-Key` harmless.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::id::Uuid;

/// The number of receipts that are retained.
pub const RECEIPTS_MAX: usize = 10_000;
/// The total size of their responses.
pub const RECEIPT_BYTES_MAX: usize = 8 << 20;

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Deployment {
        id: Uuid,
        version: Time,
    },
    /// The number of a job's new run.
    Run(u64),
    /// A new release, or the current one if no definition has changed.
    Release {
        number: u64,
        is_new: bool,
        /// The id and version of the deployment, if one has started.
        deployment: Option<(Uuid, Time)>,
    },
    /// The number of the operation that does the requested work.
    Operation(u64),
}

/// The result of a request with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// A hash of the key, the principal and the request.
    pub key: Arc<str>,
    pub reply: Reply,
    /// What else the API needs to repeat its response.
    pub response: Box<str>,
}

/// The latest receipts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vector<Arc<Receipt>>", into = "Vector<Arc<Receipt>>")]
pub struct Receipts {
    /// Oldest first.
    all: Vector<Arc<Receipt>>,
    by_key: OrdMap<Arc<str>, Arc<Receipt>>,
    bytes: usize,
}

impl Receipts {
    /// Finds the receipt of an earlier request.
    pub fn get(&self, key: &str) -> Option<&Receipt> {
        self.by_key.get(key).map(AsRef::as_ref).filter(|_| !crate::planted("ReceiptForgotten"))
    }

    /// Returns whether no receipt is retained.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn push(&mut self, receipt: Arc<Receipt>) {
        self.bytes += receipt.response.len();
        self.by_key.insert(receipt.key.clone(), receipt.clone());
        self.all.push_back(receipt);
        while (self.all.len() > RECEIPTS_MAX || self.bytes > RECEIPT_BYTES_MAX)
            && let Some(oldest) = self.all.pop_front()
        {
            self.bytes -= oldest.response.len();
            self.by_key.remove(&oldest.key);
        }
    }
}

impl From<Vector<Arc<Receipt>>> for Receipts {
    fn from(all: Vector<Arc<Receipt>>) -> Self {
        let mut receipts = Self::default();
        all.into_iter().for_each(|receipt| receipts.push(receipt));
        receipts
    }
}

impl From<Receipts> for Vector<Arc<Receipt>> {
    fn from(receipts: Receipts) -> Self {
        receipts.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_receipts_are_dropped_by_count_and_by_size() {
        for (count, bytes) in [(RECEIPTS_MAX, 1), (8, RECEIPT_BYTES_MAX / 8)] {
            let mut receipts = Receipts::default();
            for key in 0..=count {
                let (key, response) = (key.to_string().into(), "x".repeat(bytes).into());
                receipts.push(Arc::new(Receipt { key, reply: Reply::Done, response }));
            }
            assert!(receipts.get("0").is_none() && receipts.get("1").is_some());
        }
    }
}
