//! The limits and the lifetime of records.

use statemachine::Time;

use super::{Checkouts, Command, GROUP_BYTES_MAX, Record};
use crate::{Rejection, State, namespaces};

fn image(name: &str, digit: Option<&str>) -> Record {
    Record::Image {
        name: name.into(),
        digest: digit.map(|digit| format!("sha256:{}", digit.repeat(64))),
    }
}

/// Returns the number of events.
fn change(state: &mut State, project: &str, record: Record) -> Result<usize, Rejection> {
    let command = Command::ChangeProject { project: project.into(), records: vec![record] };
    let events = state.decide(Time(1), &command.into())?;
    for event in &events {
        state.apply(Time(1), event);
    }
    Ok(events.len())
}

#[test]
fn only_valid_changes_are_recorded() {
    let mut state = State::default();
    for (digit, events) in [(None, 0), (Some("a"), 1), (Some("a"), 0), (Some("b"), 1), (None, 1)] {
        assert_eq!(change(&mut state, "/shop", image("web:1", digit)), Ok(events));
    }
    for record in
        [image("", None), image("a@b", None), image("a", Some("x")), image("a", Some("aa"))]
    {
        assert!(matches!(change(&mut state, "/shop", record), Err(Rejection::Invalid(_))));
    }
    assert!(state.is_empty());
}

#[test]
fn a_namespace_has_its_own_limit_and_loses_its_records() {
    let (mut state, large) = (State::default(), image(&"a".repeat(GROUP_BYTES_MAX / 2), Some("a")));
    assert_eq!(change(&mut state, "/team/shop", large.clone()), Ok(1));
    assert!(matches!(change(&mut state, "/team/blog", large.clone()), Err(Rejection::Conflict(_))));
    assert_eq!(change(&mut state, "/team2/blog", large), Ok(1));
    state.apply(Time(2), &namespaces::Event::NamespaceDeleted { name: "team".into() }.into());
    assert!(state.projects.projects.keys().map(|name| &**name).eq(["/team2/blog"]));
}

fn checkout(repository: &str, directory: &str, files: &str) -> Checkouts {
    let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    Checkouts { repositories: list(repository), directories: list(directory), files: list(files) }
}

#[test]
fn checkouts_of_one_project_recognize_each_other() {
    let (plain, cloned) =
        (checkout("", "shop/deploy", "a"), checkout("acme/shop/deploy", "work/deploy", "a"));
    for (first, second, is_same) in [
        (&plain, checkout("", "shop/deploy", "edited"), true),
        (&plain, checkout("", "copy/deploy", "a"), false),
        (&plain, checkout("acme/shop/deploy", "ci/deploy", "edited"), true),
        (&plain, checkout("", "blog/deploy", "b"), false),
        (&plain, checkout("acme/workshop/deploy", "ci/deploy", "b"), false),
        (&cloned, checkout("acme/shop/deploy", "ci/deploy", "edited"), true),
        (&cloned, checkout("ann/shop/deploy acme/shop/deploy", "fork/deploy", "edited"), true),
        (&cloned, checkout("acme/blog/deploy", "work/deploy", "a"), false),
        (&cloned, checkout("acme/shop/blog/deploy", "blog/deploy", "b"), false),
    ] {
        assert_eq!(first.is_same_project(&second), is_same, "{second:?}");
        assert_eq!(second.is_same_project(first), is_same, "{second:?}");
    }
}

#[test]
fn many_checkouts_displace_only_the_oldest_entries() {
    let mut all = Checkouts::default();
    for number in 0..20 {
        all.add(&checkout("acme/shop", &format!("{number}/shop"), "a"));
    }
    assert_eq!(
        all,
        checkout(
            "acme/shop",
            "12/shop 13/shop 14/shop 15/shop 16/shop 17/shop 18/shop 19/shop",
            ""
        )
    );
}
