//! What the scheduler, an agent and a shim exchange about one slot.

use serde::{Deserialize, Serialize};

use crate::usage::Usage;

/// The state of a slot. Every index before `position` has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The position of the index that started last.
    pub position: u32,
    /// The time since that start.
    pub elapsed_ms: u64,
    /// The number of indexes that the slot has received and not started.
    pub queued: u32,
    /// The number of queued indexes that would keep it busy until further ones arrive.
    pub wanted: u32,
    /// Whether it has no index to run.
    pub is_idle: bool,
    /// Whether it will never start another index.
    pub is_closed: bool,
}

/// The progress of one slot, from its agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The id of the slot's task.
    pub task: String,
    /// The slot's state.
    pub progress: Progress,
    /// The usage of the indexes directly before its position that the scheduler may not have recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Usage>,
}

/// The scheduler's response to a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The id of the slot's task.
    pub task: String,
    /// The position of the first of `indexes`.
    pub position: u32,
    /// Committed indexes. The slot may have received some of them before.
    pub indexes: Vec<u32>,
    /// What follows them.
    pub next: Next,
    /// The position in the report that this answers. Without it, no further position counts as recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<u32>,
}

/// What a slot does after an [`Assignment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Next {
    /// It waits for further indexes once its queue is empty.
    Wait,
    /// It exits once its queue is empty.
    Exit,
    /// It starts no further index, not even a queued one.
    Close,
    /// The scheduler has recorded that the slot is closed, and needs no further report.
    Closed,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Masters, agents and shims are upgraded separately.
    #[test]
    fn messages_keep_their_encoding() {
        let text = br#"[{"task":"t.0","position":2,"indexes":[7,9],"next":"Wait"}]"#;
        let assignment = Assignment {
            task: "t.0".into(),
            position: 2,
            indexes: vec![7, 9],
            next: Next::Wait,
            recorded: None,
        };
        assert_eq!(serde_json::to_vec(&[assignment]).expect("it encodes"), text);
        let text = br#"[{"task":"t.0","later":1,"progress":{"position":1,"elapsed_ms":2,
            "queued":3,"wanted":4,"is_idle":false,"is_closed":true}}]"#;
        let (position, elapsed_ms, queued, wanted) = (1, 2, 3, 4);
        let progress =
            Progress { position, elapsed_ms, queued, wanted, is_idle: false, is_closed: true };
        assert_eq!(
            serde_json::from_slice::<Vec<Report>>(text).expect("it decodes"),
            [Report { task: "t.0".into(), progress, earlier: Vec::new() }]
        );
    }
}
