//! Finds and replaces the sealed values of all subjects.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Sealed, State};

/// The length of the authentication tag, with which a sealed value ends.
const TAG_BYTES: usize = 16;

/// The same plaintext under another key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The authentication tag of the value that it replaces.
    pub old: Bytes,
    pub new: Sealed,
}

impl Replacement {
    /// Replaces `old` wherever the state has it.
    pub fn of(old: &Sealed, new: Sealed) -> Self {
        Self { old: Bytes::copy_from_slice(tag(old)), new }
    }
}

fn tag(sealed: &Sealed) -> &[u8] {
    &sealed.bytes[sealed.bytes.len().saturating_sub(TAG_BYTES)..]
}

impl State {
    /// Lists the sealed values of all subjects.
    pub fn sealed(&self) -> Vec<Sealed> {
        let mut found = Vec::new();
        self.clone().visit_sealed(&mut |it| found.push(it.clone()));
        found
    }

    pub(crate) fn reseal(&mut self, values: &[Replacement]) {
        let values: BTreeMap<&[u8], &Sealed> =
            values.iter().map(|it| (&it.old[..], &it.new)).collect();
        self.visit_sealed(&mut |sealed| {
            if let Some(new) = values.get(tag(sealed)).copied() {
                sealed.clone_from(new);
            }
        });
    }

    /// Visits every sealed value. A test fails if the golden samples leave one that this misses.
    fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        self.nodes.visit_sealed(visit);
        self.people.visit_sealed(visit);
        self.ingress.visit_sealed(visit);
        self.webhooks.visit_sealed(visit);
        self.backups.visit_sealed(visit);
        self.projects.sources.visit_sealed(visit);
        let secrets = &mut self.secrets.secrets;
        for name in secrets.keys().cloned().collect::<Vec<_>>() {
            let Some(secret) = secrets.get_mut(&name) else { continue };
            for version in secret.values.keys().copied().collect::<Vec<_>>() {
                secret.values.get_mut(&version).into_iter().for_each(&mut *visit);
            }
        }
    }
}
