//! Secrets in the journal, including unmasked messages of older agents, are masked in all output.

use std::sync::Arc;

use history::testing::{Step, story, written};
use protocol::v1::TaskInfo;
use statemachine::Event;

use crate::{Journal, Moment, log, rows, show, why};

/// `aHVudGVyMg==` is `hunter2` in base64.
const TASK: &str = r#"{"name": "t", "task_id": {"value": "t1"}, "agent_id": {"value": "a"},
    "command": {"uris": [{"value": "ftp://me:hunter2@host/a"}], "environment": {"variables": [
        {"name": "KEY", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "aHVudGVyMg=="}}}]}}}"#;

#[test]
fn no_tool_reveals_a_secret() {
    let task: TaskInfo = protocol::json::from_slice(TASK.as_bytes()).expect("a task");
    let mut batches = story();
    for batch in &mut batches {
        let event = &mut batch.records[0].events[0];
        if let Event::TaskLaunched(it) = event {
            it.payload = protocol::pb::to_vec(&task).into();
        }
        if let Event::TaskUpdated(it) = event {
            Arc::make_mut(&mut it.status).message =
                Some("cannot fetch ftp://me:hunter2@host/a".into());
        }
    }
    let dir = written(batches.into_iter().map(Step::Batch).collect());
    let journal = Journal::open(dir.path()).expect("a journal");
    let entries = 0..=journal.last().expect("entries");
    for output in [
        format!("{:?}", log(&journal, entries.clone()).expect("a log").collect::<Vec<_>>()),
        format!("{:?}", entries.map(|index| show(&journal, index)).collect::<Vec<_>>()),
        format!("{:?}", rows(&journal.past(Moment::Now).expect("a state").state)),
        format!("{:?}", why(&journal, "t1", None, Moment::Now)),
    ] {
        assert!(output.contains("ftp://me:***@host/a"), "{output}");
        assert!(!output.contains("hunter2") && !output.contains("aHVudGVyMg"), "{output}");
    }
}
