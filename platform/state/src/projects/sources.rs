//! The sealed Compose sources of releases. The scheduler adds and deletes them with its releases.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::Sealed;

/// The maximum size of a release's Compose files, environment files and variables.
pub const SOURCE_BYTES_MAX: usize = 1 << 20;

/// The sources, by project and by the number of the release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sources(OrdMap<Arc<str>, OrdMap<u64, Sealed>>);

impl Sources {
    /// Returns the context in which the sources of a project are sealed.
    pub fn context(project: &str) -> String {
        format!("releases{project}")
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, project: &str, release: u64) -> Option<&Sealed> {
        self.0.get(project)?.get(&release)
    }

    /// Stores a source, or with `None` deletes it.
    pub fn set(&mut self, project: &str, release: u64, source: Option<Sealed>) {
        let mut own = self.0.remove(project).unwrap_or_default();
        own.remove(&release);
        own.extend(source.map(|source| (release, source)));
        if !own.is_empty() {
            self.0.insert(project.into(), own);
        }
    }

    pub(crate) fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        for (project, own) in self.0.clone() {
            for (release, mut source) in own {
                visit(&mut source);
                self.set(&project, release, Some(source));
            }
        }
    }
}
