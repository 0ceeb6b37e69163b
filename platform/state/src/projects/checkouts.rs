//! Recognizes the checkouts of a project, so that another project in a directory of the same name cannot change it.

use serde::{Deserialize, Serialize};

/// The number of entries that each list retains.
const ENTRIES_MAX: usize = 8;
/// The maximum length of an entry.
const ENTRY_BYTES_MAX: usize = 1024;

/// Identifies the checkouts that a project was deployed from, or a single one. Each list has its oldest entry first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkouts {
    /// The owner and name of each Git remote, followed by the project's path in the repository, such as `acme/shop/deploy`.
    pub repositories: Vec<String>,
    /// The names of the project's directory and of its parent, such as `shop/deploy`.
    pub directories: Vec<String>,
    /// Hashes of Compose files, which a stored record can have. They identify nothing, because two projects can have the same files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
}

impl Checkouts {
    /// Returns whether both are of the same project. Repositories decide alone, because a CI runner gives every checkout
    /// the same directory.
    pub fn is_same_project(&self, other: &Self) -> bool {
        let share = |own: &[String], others: &[String]| own.iter().any(|it| others.contains(it));
        if !self.repositories.is_empty() && !other.repositories.is_empty() {
            return share(&self.repositories, &other.repositories);
        }
        share(&self.directories, &other.directories)
            || self.is_clone_of(other)
            || other.is_clone_of(self)
    }

    fn is_clone_of(&self, other: &Self) -> bool {
        self.repositories.iter().any(|repository| {
            let mut owners = other.directories.iter().filter_map(|it| repository.strip_suffix(it));
            owners.any(|owner| owner.is_empty() || owner.ends_with('/'))
        })
    }

    /// Adds the entries of `other`, and drops the oldest beyond the limit.
    pub fn add(&mut self, other: &Self) {
        let lists = [&mut self.repositories, &mut self.directories];
        for (own, added) in lists.into_iter().zip(other.lists()) {
            for entry in added.iter().take(ENTRIES_MAX) {
                if !own.contains(entry) {
                    own.push(entry.clone());
                }
            }
            own.drain(..own.len().saturating_sub(ENTRIES_MAX));
        }
    }

    /// Returns the repository or directory that was added last.
    pub fn latest(&self) -> &str {
        self.repositories.last().or(self.directories.last()).map_or("", String::as_str)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &String> {
        self.lists().into_iter().flatten()
    }

    pub(super) fn is_valid(&self) -> bool {
        self.entries().all(|entry| (1..=ENTRY_BYTES_MAX).contains(&entry.len()))
    }

    fn lists(&self) -> [&Vec<String>; 2] {
        [&self.repositories, &self.directories]
    }
}
