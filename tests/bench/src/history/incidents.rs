//! Spreads the crash loops of a service and of its database over the whole history, and measures `mesolith why` for the service.

use std::sync::Arc;

use ::history::states::States;
use query::incidents::{Question, incidents};
use replay::{Journal, Moment};
use scheduler_core::model::{Failure, KnownCause, Scale, Spec, Uuid};
use scheduler_core::testing::{path, spec};
use scheduler_core::{EntryWriter, Event, Record};
use statemachine::{AgentId, Batch, TaskState, Time};

use super::queries::latency;

const SERVICE: &str = "/shop/web";
const DATABASE: &str = "/shop/db";
/// A dependency that never fails.
const CACHE: &str = "/shop/cache";
/// The service crashes this many times for each crash of the database.
const CRASHES: u64 = 12;

fn entry(at: Time, event: &Event) -> Vec<u8> {
    let mut writer = EntryWriter::default();
    writer.begin(Record {
        cause: "Schedule".into(),
        principal: None,
        origin: None,
        events: Vec::new(),
    });
    writer.push(event);
    writer.finish(Batch::join(at, &[]))
}

/// Returns the entries that follow a round of the cluster's work.
pub(super) fn entries(round: u64, at: Time) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    if round == 0 {
        let started = Event::DeploymentStarted {
            deployment: Uuid::new(1, at),
            version: at,
            steps: vec![Vec::new()],
            rollback_of: None,
            author: None,
        };
        all.push(entry(at, &started));
        all.extend([DATABASE, CACHE].map(|id| definition(at, id, &[])));
        all.push(definition(at, SERVICE, &[DATABASE, CACHE]));
    }
    all.extend(round.is_multiple_of(CRASHES).then(|| failure(at, DATABASE)));
    all.push(failure(at, SERVICE));
    all
}

fn definition(at: Time, id: &str, needs: &[&str]) -> Vec<u8> {
    let spec = Spec { dependencies: needs.iter().copied().map(path).collect(), ..spec(1) };
    let event = Event::ServiceDefined {
        service: path(id),
        deployment: Uuid::new(1, at),
        spec: Some(Arc::new(spec)),
        scale: Scale::Count(1),
        restarted_at: Time(0),
    };
    entry(at, &event)
}

fn failure(at: Time, id: &str) -> Vec<u8> {
    let (task, message) = (format!("task-{}", at.0).into(), "Command exited with status 1".into());
    let failure = Failure {
        task,
        agent: AgentId(0),
        version: Time(1),
        state: TaskState::Failed,
        reason: None,
        message,
        cause: KnownCause::default(),
        at,
    };
    entry(at, &Event::FailureRecorded { service: path(id), failure: Arc::new(failure) })
}

/// Opens the journal for each query, as a busy master must. A master already has the newest state.
pub(super) fn run(journal: &Journal) {
    let newest = States::at(journal, Moment::Now).expect("readable");
    latency("why a service crashed all night", |_| {
        let journal = Journal::open(journal.dir()).expect("a journal");
        let report = incidents(&journal, &newest, &Question::about(SERVICE, newest.time))
            .expect("a known service");
        assert_eq!((report.incidents.len(), report.actions.len()), (1, 1), "{report}");
        assert!(report.causes[0].timeline.iter().any(|fact| fact.name == DATABASE), "{report}");
    });
}
