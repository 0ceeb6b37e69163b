//! The container and the anonymous volumes that an instance leaves to its successor on the same agent.

use serde::{Deserialize, Serialize};
use statemachine::Time;
use task_preparation::replica::{ANONYMOUS_SUFFIX, Contents, hostname};

use super::id::{Path, Uuid};

/// What Docker Compose calls one container of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent stored fact")]
pub struct Replica {
    /// Also the id of the volume record, once it has data.
    pub id: Uuid,
    /// Numbers a service's replicas from 1. A replacement has the number of the replica that it replaces.
    pub number: u32,
    pub created_at: Time,
    /// Names the writable layer and the host.
    pub container: u64,
    /// The fingerprint of the definition that the container was created for.
    pub fingerprint: u64,
    /// The latest restart that the container survives.
    pub restarted_at: Time,
    /// The restart that replaces it with empty volumes.
    pub renewed_at: Option<Time>,
    /// Whether an anonymous volume was written to.
    pub has_data: bool,
    /// Whether it has anonymous volumes that can get data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_volumes: bool,
    /// The most that its agent has found in the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contents: Option<Contents>,
    /// Whether it had files when it stopped. Its container is then kept until it runs again or is outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rescued: bool,
    /// Whether all files that its agent has found are temporary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_temporary: bool,
    /// Whether its definition or its peers suggest that it has anonymous volumes. That counts until it has started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expects_volumes: bool,
}

impl Replica {
    /// Creates a replica without data or a container.
    pub(crate) fn new(id: Uuid, number: u32, created_at: Time) -> Self {
        Self {
            id,
            number,
            created_at,
            container: 0,
            fingerprint: 0,
            restarted_at: Time(0),
            renewed_at: None,
            has_data: false,
            has_volumes: false,
            contents: None,
            is_rescued: false,
            is_temporary: false,
            expects_volumes: false,
        }
    }

    /// Returns whether its agent has found files in its container that even a requested move must not delete.
    pub fn has_files(&self) -> bool {
        self.contents == Some(Contents::Files) && !self.is_temporary
    }

    /// Returns the host name of its container, unless the definition names one.
    pub fn hostname(&self) -> String {
        hostname(self.container)
    }

    /// Returns the name of the group volume with its data, such as `web-1-0a1b2c3d.anonymous`.
    pub fn volume_name(&self, service: &Path) -> String {
        let (name, id) = (service.segments().next_back().unwrap_or_default(), self.id.to_string());
        format!("{name}-{}-{id:.8}{ANONYMOUS_SUFFIX}", self.number)
    }
}
