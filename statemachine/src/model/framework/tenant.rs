//! The namespace that a framework belongs to.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::time::Time;

/// One namespace, from its creation to its removal. A later namespace of that name is another tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tenant {
    /// The namespace's name, which is also the only role of its frameworks.
    #[serde(rename = "n")]
    pub namespace: Arc<str>,
    /// When the namespace was created.
    #[serde(rename = "t")]
    pub created_at: Time,
}
