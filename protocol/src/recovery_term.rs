//! The gRPC header with which agents and masters exchange the latest recovery of a cluster.

use std::fmt;

use tonic::metadata::MetadataMap;

const HEADER: &str = "mesolith-recovery";

/// The Raft term in which `quorum recover` or `backup restore` restarted a cluster.
///
/// A leader sends it when it opens an agent's session, and the agent sends the latest that it has seen with every
/// registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryTerm {
    cluster_id: String,
    term: u64,
}

impl RecoveryTerm {
    /// Describes the recovery of `cluster_id` in `term`.
    pub fn new(cluster_id: &str, term: u64) -> Self {
        Self { cluster_id: cluster_id.to_owned(), term }
    }

    /// Parses the [`Display`](fmt::Display) form.
    pub fn parse(text: &str) -> Option<Self> {
        let (cluster_id, term) = text.trim().rsplit_once(' ')?;
        Some(Self::new(cluster_id, term.parse().ok()?))
    }

    /// Reads the header, if it is present and valid.
    pub fn of(metadata: &MetadataMap) -> Option<Self> {
        Self::parse(metadata.get(HEADER)?.to_str().ok()?)
    }

    /// Sets the header.
    pub fn insert_into(&self, metadata: &mut MetadataMap) {
        if let Ok(value) = self.to_string().parse() {
            metadata.insert(HEADER, value);
        }
    }

    /// Returns the cluster that was recovered.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the first term of the recovered quorum.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns whether a master of `cluster_id` in `term` belongs to a quorum from before this recovery.
    pub fn supersedes(&self, cluster_id: &str, term: u64) -> bool {
        self.cluster_id == cluster_id && term < self.term
    }
}

impl fmt::Display for RecoveryTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.cluster_id, self.term)
    }
}
