//! Leader discovery through `zk://` URLs, in the format that Mesos clients read.
//!
//! Raft elects the leader; ZooKeeper only advertises the result. Masters run [`publish`]. Long-running clients use a
//! [`Detector`], and commands call [`lookup`].

mod detect;
mod ensemble;
mod entry;
mod members;
mod publication;
mod publish;
mod url;

pub use detect::{Detector, LookupError, lookup};
pub use ensemble::{Auth, Ensemble};
pub use members::{agree_on_members, members_path, record_members};
pub use publication::{Publication, Stance};
pub use publish::{Candidate, publish, remove_persistent_entries};
pub use url::{SCHEME, Url, UrlError};

#[cfg(test)]
mod tests;
