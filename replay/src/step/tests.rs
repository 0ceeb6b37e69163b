//! Tests of the step debugger.

use history::testing::{Step, story, written};
use statemachine::Batch;
use tempfile::TempDir;

use super::*;

/// A debugger and the directory of its journal.
struct Session {
    debugger: Debugger,
    _dir: TempDir,
}

impl Session {
    fn begin(batches: Vec<Batch>, at: &str) -> Self {
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let at = at.parse().expect("a moment");
        let debugger = Debugger::new(journal, at).expect("readable").expect("events");
        Self { debugger, _dir: dir }
    }

    /// Performs the actions, finishes any search, and returns the current event's name.
    fn act(&mut self, actions: &[Action]) -> String {
        for action in actions {
            self.debugger.act(*action).expect("readable");
            while self.debugger.is_searching() {
                self.debugger.search_on().expect("readable");
            }
        }
        self.debugger.line().expect("readable").event.into()
    }

    fn answer(&mut self, question: Question, text: &str) -> String {
        let letters = text.chars().map(Action::Type);
        let actions = [Action::Ask(question)].into_iter().chain(letters).chain([Action::Answer]);
        self.act(&actions.collect::<Vec<_>>())
    }

    fn view(&mut self) -> View {
        self.debugger.view(5).expect("readable")
    }
}

fn events() -> Vec<&'static str> {
    story().iter().map(|batch| batch.records[0].events[0].name()).collect()
}

#[test]
fn steps_back_and_forward() {
    let names = events();
    let mut session = Session::begin(story(), "now");
    assert_eq!(session.act(&[]), names[names.len() - 1]);
    for name in names.iter().rev().skip(1) {
        assert_eq!(session.act(&[Action::Go(Way::Back, Stride::Event)]), *name);
    }
    assert_eq!(session.act(&[Action::Go(Way::Back, Stride::Entry)]), names[0], "the first stays");
    assert_eq!(session.act(&[Action::Go(Way::On, Stride::Entry)]), names[1]);
    assert_eq!(session.act(&[Action::Go(Way::On, Stride::All)]), names[names.len() - 1]);
    assert_eq!(session.act(&[Action::Go(Way::Back, Stride::All)]), names[0]);
}

#[test]
fn jumps_to_a_moment() {
    let mut session = Session::begin(story(), "0");
    let last = session.view().events.len();
    assert_eq!(last, 5, "as many as fit");
    session.answer(Question::Moment, "5");
    assert!(session.view().title.starts_with("entry 5 of "), "{}", session.view().title);
    session.answer(Question::Moment, "5000");
    assert!(session.view().note.contains("outside of the history"), "{}", session.view().note);
    session.answer(Question::Moment, "soon");
    assert!(session.view().note.contains("'soon' is neither"), "{}", session.view().note);
    assert!(session.view().title.starts_with("entry 5 of "), "it stays where it was");
}

#[test]
fn runs_to_a_search_match() {
    let mut session = Session::begin(story(), "0");
    assert_eq!(session.answer(Question::Task, "t1"), "TaskLaunched");
    assert_eq!(session.act(&[Action::Again(Way::On)]), "TaskUpdated");
    assert_eq!(session.act(&[Action::Again(Way::Back)]), "TaskLaunched");
    assert_eq!(session.answer(Question::Text, "RUNNING"), "TaskUpdated");
    assert_eq!(session.act(&[Action::Go(Way::Back, Stride::All)]), "LeaderElected");
    assert_eq!(session.answer(Question::Event, "AgentRegistered"), "AgentRegistered");
    assert_eq!(session.answer(Question::Event, ""), "AgentRegistered", "there is no other");
    assert_eq!(session.view().note, "no match after this event: event AgentRegistered");
}

#[test]
fn runs_to_the_next_change_of_a_watch() {
    let mut session = Session::begin(story(), "0");
    session.act(&[Action::Change]);
    assert_eq!(session.view().note, "no watches are set");
    session.answer(Question::Watch, "task t1");
    assert_eq!(session.act(&[Action::Change]), "TaskLaunched");
    assert_eq!(session.view().note, "task t1: - → TASK_STAGING");
    assert_eq!(session.act(&[Action::Change]), "TaskUpdated");
    let watched = Watched {
        name: "task t1".into(),
        value: "TASK_RUNNING".into(),
        before: Some("TASK_STAGING".into()),
    };
    assert_eq!(session.view().watches, [watched]);
    session.act(&[Action::Unwatch]);
    assert_eq!(session.view().watches, []);
}

#[test]
fn runs_to_the_next_invariant_violation() {
    let mut batches = story();
    let is_agent = |batch: &&Batch| batch.records[0].events[0].name() == "AgentRegistered";
    let again = batches.iter().find(is_agent).expect("an agent").clone();
    batches.extend([again.clone(), again]);
    let mut session = Session::begin(batches, "0");
    // Registering the agent again frees resources that are still in use.
    assert_eq!(session.act(&[Action::Violation]), "AgentRegistered");
    let view = session.view();
    assert!(!view.note.is_empty() && view.title.contains("entry"), "{view:?}");
    assert_eq!(view.current, 3, "another one follows: {view:?}");
}

#[test]
fn lists_each_kind_of_item() {
    let mut session = Session::begin(story(), "now");
    let mut kinds = Vec::new();
    loop {
        session.act(&[Action::Look(Way::On)]);
        match session.view().listed {
            Listed::Things(kind, things, _) => kinds.push((kind, things.len())),
            Listed::Changes(_) => break,
        }
    }
    for expected in [(Kind::Framework, 1), (Kind::Agent, 1), (Kind::Task, 1)] {
        assert!(kinds.contains(&expected), "{kinds:?}");
    }
    session.act(&[Action::Look(Way::Back), Action::Look(Way::On)]);
    assert!(matches!(session.view().listed, Listed::Changes(_)));
}
