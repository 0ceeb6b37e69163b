//! Spreads a service's crash loop over the whole history, and measures `mesolith why` for it.

use std::sync::Arc;

use ::history::states::States;
use query::incidents::{Question, incidents};
use replay::{Journal, Moment};
use scheduler_core::model::{Failure, Path};
use scheduler_core::{EntryWriter, Event, Record};
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Batch, TaskState, Time};

use super::queries::latency;

const SERVICE: &str = "/shop/web";

fn entry(at: Time, event: impl FnOnce(Path) -> Event) -> Vec<u8> {
    let mut writer = EntryWriter::default();
    writer.begin(Record {
        cause: "Schedule".into(),
        principal: None,
        origin: None,
        events: Vec::new(),
    });
    writer.push(&event(SERVICE.parse().expect("an id")));
    writer.finish(Batch::join(at, &[]))
}

pub(super) fn failure(at: Time) -> Vec<u8> {
    let (task, message) = (format!("web-{}", at.0).into(), "Command exited with status 1".into());
    let failure = Failure {
        task,
        agent: AgentId(0),
        version: Time(1),
        state: TaskState::Failed,
        reason: None,
        message,
        cause: None,
        at,
    };
    entry(at, |service| Event::FailureRecorded { service, failure: Arc::new(failure) })
}

pub(super) fn deletion(at: Time) -> Vec<u8> {
    entry(at, |service| Event::ServiceDeleted { service, version: at, keeps_volumes: false })
}

/// Opens the journal for each query, as a busy master must. A master already has the newest state.
pub(super) fn run(journal: &Journal) {
    let mut newest = States::at(journal, Moment::Now).expect("readable");
    // The generated cluster never raises its level, but this release has indexed all of its segments.
    newest.cluster.cluster.feature_level = FeatureLevel::LATEST;
    latency("why a service crashed all night", |_| {
        let journal = Journal::open(journal.dir()).expect("a journal");
        let report = incidents(&journal, &newest, &Question::about(SERVICE, newest.time))
            .expect("a known service");
        assert_eq!((report.incidents.len(), report.actions.len()), (1, 1), "{report}");
    });
}
