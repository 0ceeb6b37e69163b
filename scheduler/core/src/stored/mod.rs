//! What the stored data of releases before 0.5.0 means. No other module of this crate knows those releases.
//!
//! - `origin` and `causes` fill in, while decoding, what such data omits. They change nothing that is encoded, so every
//!   master computes the same state, and `replay verify` still agrees with old snapshots.
//! - `record_jobs` recognizes the jobs that a new leader replaces with the records of projects.
//! - `retranslation` keeps an unchanged Compose file from counting as a change after an upgrade.
//! - `volume_record` converts the form in which every release stores such a record.
//! - `volume_names` imports what that form, or a backup, has only in a volume's name.

mod causes;
mod origin;
mod record_jobs;
mod retranslation;
mod volume_names;
mod volume_record;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::origin::imply_origin;
pub(crate) use self::record_jobs::{record_in, record_jobs};
pub(crate) use self::retranslation::is_retranslated_as;
pub(crate) use self::volume_names::{identify, is_saved_anchor, is_saved_as, replica_of};
use crate::model::{AttemptEnd, Failure, Spec};

/// Implements serde's traits for a type with `#[serde(remote = "Self")]`, so that `complete` sees each decoded value,
/// wherever an event or a snapshot has one.
macro_rules! complete_after_decoding {
    ($type:ty, $complete:path) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                Self::serialize(self, serializer)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut value = Self::deserialize(deserializer)?;
                $complete(&mut value);
                Ok(value)
            }
        }
    };
}

complete_after_decoding!(Spec, imply_origin);
complete_after_decoding!(Failure, causes::complete_failure);
complete_after_decoding!(AttemptEnd, causes::complete_attempt);
