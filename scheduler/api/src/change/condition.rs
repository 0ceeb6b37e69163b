//! The parameter `ifVersion`, which rejects a change of something that has changed since the client read it.

use platform_state::secrets;
use scheduler_admission::json::{parse_timestamp, timestamp};
use scheduler_admission::{Command, Context, Error, Request};
use scheduler_core::model::{JobName, Path};
use scheduler_core::{Event, jobs, services};
use statemachine::{Principal, Time};

pub(super) const PARAMETER: &str = "ifVersion";
/// The version of something that does not exist.
const NONE: &str = "none";

/// A service, job or secret that a request changes.
struct Subject<'a> {
    kind: &'static str,
    name: &'a str,
    version: Option<Time>,
    /// Unset if the principal may not view the subject.
    author: Option<&'a Principal>,
}

/// Checks the conditions of an authorized request. Its basis keeps them true until the decision.
pub(super) fn check(
    context: Context<'_>,
    request: &Request,
    command: &Command,
    events: &[Event],
) -> Result<(), Error> {
    if !is_conditional(request) {
        return Ok(());
    }
    let invalid =
        |cause: String| Error::BadRequest(format!("Invalid parameter '{PARAMETER}': {cause}"));
    let mut subjects = subjects(context, command, events);
    subjects.sort_by_key(|it| it.name);
    let mut conditions: Vec<&str> = request.parameters(PARAMETER).collect();
    conditions.sort_unstable();
    conditions.dedup();
    for condition in conditions {
        let (named, text) = match condition.rsplit_once('@') {
            Some((name, text)) => {
                let found = subjects.binary_search_by_key(&name, |it| it.name);
                let missing = |_| invalid(format!("the request does not change '{name}'"));
                (std::slice::from_ref(&subjects[found.map_err(missing)?]), text)
            }
            None => (&subjects[..], condition),
        };
        let expected = parse_timestamp(text);
        if expected.is_none() && text != NONE {
            return Err(invalid(
                "expected a version such as 2026-11-20T14:02:03.000Z, or none".into(),
            ));
        } else if named.is_empty() {
            return Err(invalid("the request changes no service, job or secret".into()));
        } else if let Some(subject) = named.iter().find(|it| it.version != expected) {
            return Err(Error::Changed(subject.mismatch(expected)));
        }
    }
    Ok(())
}

pub(super) fn is_conditional(request: &Request) -> bool {
    request.parameters(PARAMETER).next().is_some()
}

/// Lists the current version of each service and job that a command changes.
pub(super) fn versions(
    context: Context<'_>,
    command: &Command,
    events: &[Event],
) -> Vec<(String, Option<Time>)> {
    subjects(context, command, events).iter().map(|it| (it.name.to_owned(), it.version)).collect()
}

/// Lists what a command defines or deletes, or else what its events affect.
fn subjects<'a>(
    context: Context<'a>,
    command: &'a Command,
    events: &'a [Event],
) -> Vec<Subject<'a>> {
    let state = context.state;
    let service = |id: &'a Path| {
        let found = state.service(id);
        let visible = found.filter(|it| context.may_view_service(it));
        let author = visible.and_then(|it| it.current.author.as_ref());
        Subject {
            kind: "service",
            name: id.as_str(),
            version: found.map(|it| it.current.at),
            author,
        }
    };
    let job = |name: &'a JobName| {
        let found = state.job(name);
        let author = found.filter(|it| context.may_view_job(it)).and_then(|it| it.author.as_ref());
        Subject { kind: "job", name, version: found.map(|it| it.defined_at), author }
    };
    match command {
        Command::Services(services::Command::Change(change)) => {
            let grouped = change.deleted_groups.iter().flat_map(|it| state.services_in(it));
            let named = change.services.iter().map(|it| &it.id).chain(&change.deleted);
            named.chain(grouped.map(|it| &it.id)).map(service).collect()
        }
        Command::Services(services::Command::Platform(platform_state::Command::Secrets(
            secrets::Command::SetSecret { name, .. } | secrets::Command::RemoveSecret { name },
        ))) => {
            let version = state.platform.secrets.secrets.get(name).map(|it| it.current);
            vec![Subject { kind: "secret", name, version, author: None }]
        }
        Command::Jobs(jobs::Command::Change { defined, deleted, .. }) => {
            defined.iter().map(|(name, _)| name).chain(deleted).map(job).collect()
        }
        Command::Services(_) | Command::Jobs(_) => {
            let services = events.iter().filter_map(Event::service).map(service);
            services.chain(events.iter().filter_map(Event::job).map(job)).collect()
        }
    }
}

impl Subject<'_> {
    fn mismatch(&self, expected: Option<Time>) -> String {
        let Self { kind, name, .. } = self;
        let by = self.author.map_or_default(|it| format!(" by {it}"));
        match (expected, self.version) {
            (None, _) => format!("{kind} '{name}' exists already"),
            (Some(_), None) => format!("{kind} '{name}' does not exist; it may have been removed"),
            (Some(_), Some(version)) => format!(
                "{kind} '{name}' was changed{by}, and now has version {}; review that change, and then repeat this one",
                timestamp(version)
            ),
        }
    }
}
