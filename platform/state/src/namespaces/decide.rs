//! Decides the commands about namespaces and administrators.

use std::collections::BTreeMap;

use statemachine::Time;

use super::names::{FIRST_ADMINISTRATOR, check_member, check_name};
use super::{Command, Event, Level, Member, Name, State};
use crate::Rejection;

/// The maximum number of namespaces. The built-in scheduler subscribes to the role of each.
pub const NAMESPACES_MAX: usize = 500;
/// The maximum number of present and former members and administrators.
pub const MEMBERS_MAX: usize = 100_000;
/// The maximum number of members in one command.
const ADDED_MAX: usize = 1000;

pub(crate) fn decide(
    platform: &crate::State,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &platform.namespaces;
    match command {
        Command::CreateNamespace { name, members } => create(state, name, members),
        Command::DeleteNamespace { name } => {
            find(state, name).map(|name| vec![Event::NamespaceDeleted { name }])
        }
        Command::SetMember { namespace, member, level } => {
            let namespace = find(state, namespace)?;
            admit(state, [member].into_iter())?;
            match change(state, &namespace, member, *level) {
                None if level.is_none() => {
                    Err(Rejection::NotFound(format!("member '{member}' of '{namespace}'")))
                }
                event => Ok(event.into_iter().collect()),
            }
        }
        Command::SetAdministrator { member, is_administrator } => {
            admit(state, [member].into_iter())?;
            match (state.administrators.contains(member), *is_administrator) {
                (true, true) => Ok(Vec::new()),
                (false, false) if &**member == FIRST_ADMINISTRATOR => Err(Rejection::Conflict(
                    format!("'{member}' cannot be removed; revoke its tokens instead"),
                )),
                (false, false) => Err(Rejection::NotFound(format!("administrator '{member}'"))),
                (_, is_administrator) => Ok(vec![Event::AdministratorChanged {
                    member: member.clone(),
                    is_administrator,
                }]),
            }
        }
    }
}

fn find(state: &State, name: &str) -> Result<Name, Rejection> {
    check_name(name).map_err(Rejection::Invalid)?;
    state.find(name).cloned().ok_or_else(|| Rejection::NotFound(format!("namespace '{name}'")))
}

fn create(
    state: &State,
    name: &Name,
    members: &[(Member, Level)],
) -> Result<Vec<Event>, Rejection> {
    check_name(name).map_err(Rejection::Invalid)?;
    if members.len() > ADDED_MAX {
        return Err(Rejection::Invalid(format!("a request can add at most {ADDED_MAX} members")));
    }
    let is_new = !state.contains(name);
    if is_new && state.namespaces.len() >= NAMESPACES_MAX {
        let cause = format!("the cluster can have at most {NAMESPACES_MAX} namespaces");
        return Err(Rejection::Conflict(cause));
    }
    let mut highest: BTreeMap<&Member, Level> = BTreeMap::new();
    for (member, level) in members {
        highest.entry(member).and_modify(|it| *it = (*it).max(*level)).or_insert(*level);
    }
    admit(state, highest.keys().copied())?;
    let created = is_new.then(|| Event::NamespaceCreated { name: name.clone() });
    let added = highest.into_iter().filter_map(|(it, level)| change(state, name, it, Some(level)));
    Ok(created.into_iter().chain(added).collect())
}

/// Checks the names of members, and that those that are new fit.
fn admit<'a>(state: &State, members: impl Iterator<Item = &'a Member>) -> Result<(), Rejection> {
    let mut count = state.memberships.len();
    for member in members {
        check_member(member).map_err(Rejection::Invalid)?;
        count += usize::from(!state.memberships.contains_key(member));
    }
    if count > MEMBERS_MAX {
        let cause = format!("the cluster can have at most {MEMBERS_MAX} members; add groups");
        return Err(Rejection::Conflict(cause));
    }
    Ok(())
}

/// Returns the event that gives a member a level, unless it has that level.
fn change(state: &State, namespace: &Name, member: &Member, level: Option<Level>) -> Option<Event> {
    let current = state.memberships.get(member).and_then(|it| it.get(namespace)).copied();
    (current != level).then(|| Event::MembershipChanged {
        namespace: namespace.clone(),
        member: member.clone(),
        level,
    })
}
