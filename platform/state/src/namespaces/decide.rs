//! Decides the commands about namespaces and administrators.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::Time;

use super::grants::{FrameworkGrant, GRANTED_MAX, ShareMode, check_path, controls};
use super::names::{FIRST_ADMINISTRATOR, GROUP_PREFIX, check_member, check_name, prefix_of};
use super::{Command, Event, Level, Member, Name, State};
use crate::Rejection;
use crate::people::normalized;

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
        Command::CreateNamespace { name, members } => {
            let members = members.iter().map(|(it, level)| (normalized(it).into(), *level));
            create(state, name, &members.collect::<Vec<_>>())
        }
        Command::DeleteNamespace { name } => {
            find(state, name).map(|name| vec![Event::NamespaceDeleted { name }])
        }
        Command::SetMember { namespace, member, level } => {
            let namespace = find(state, namespace)?;
            let is_stored =
                state.memberships.get(member).is_some_and(|it| it.contains_key(&namespace));
            let member = &stored_name(member, is_stored);
            admit(state, [member].into_iter())?;
            match change(state, &namespace, member, *level) {
                None if level.is_none() => {
                    Err(Rejection::NotFound(format!("member '{member}' of '{namespace}'")))
                }
                event => Ok(event.into_iter().collect()),
            }
        }
        Command::SetShare { namespace, path, mode } => {
            let namespace = find(state, namespace)?;
            check_share(state, &namespace, path, *mode)?;
            Ok(vec![Event::ShareChanged { namespace, path: path.clone(), mode: *mode }])
        }
        Command::SetPortGrants { namespace, ports, is_granted } => {
            set_ports(state, &find(state, namespace)?, ports, *is_granted)
        }
        Command::SetIsolation { namespace, is_isolated } => {
            let (namespace, is_isolated) = (find(state, namespace)?, *is_isolated);
            let is_change = state.isolated.contains(&namespace) != is_isolated;
            Ok(Vec::from_iter(
                is_change.then_some(Event::NamespaceIsolationChanged { namespace, is_isolated }),
            ))
        }
        Command::SetFrameworkGrant { principal, grant } => {
            admit(state, [principal].into_iter())?;
            check_framework(state, principal, grant.as_ref())?;
            let (principal, grant) = (principal.clone(), grant.clone());
            Ok(vec![Event::FrameworkGrantChanged { principal, grant }])
        }
        Command::SetAdministrator { member, is_administrator } => {
            let member = &stored_name(member, state.administrators.contains(member));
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

/// Returns the name under which a grant is stored. A stored email address may have capitals.
fn stored_name(member: &Member, is_stored: bool) -> Member {
    if is_stored { member.clone() } else { normalized(member).into() }
}

fn set_ports(
    state: &State,
    namespace: &Name,
    ports: &BTreeSet<u16>,
    is_granted: bool,
) -> Result<Vec<Event>, Rejection> {
    if ports.is_empty() || ports.contains(&0) {
        return Err(Rejection::Invalid("expected ports from 1 to 65535".into()));
    }
    let (changed, unchanged): (Vec<u16>, Vec<u16>) =
        ports.iter().partition(|port| state.has_port(namespace, **port) != is_granted);
    if is_granted && state.ports_of(namespace).count() + changed.len() > GRANTED_MAX {
        return Err(Rejection::Conflict(format!(
            "a namespace can have at most {GRANTED_MAX} granted ports"
        )));
    } else if let Some(port) = unchanged.first().filter(|_| !is_granted) {
        return Err(Rejection::NotFound(format!("granted port {port} of '{namespace}'")));
    }
    let event = |port| Event::PortGrantChanged { namespace: namespace.clone(), port, is_granted };
    Ok(changed.into_iter().map(event).collect())
}

fn check_share(
    state: &State,
    namespace: &str,
    path: &str,
    mode: Option<ShareMode>,
) -> Result<(), Rejection> {
    check_path(path).map_err(Rejection::Invalid)?;
    let current = state.share_of(namespace, path);
    let Some(mode) = mode else {
        let missing = || Rejection::NotFound(format!("shared directory '{path}' of '{namespace}'"));
        return current.map(drop).ok_or_else(missing);
    };
    if current.is_none() && state.shares_of(namespace).count() >= GRANTED_MAX {
        let cause = format!("a namespace can have at most {GRANTED_MAX} shared directories");
        return Err(Rejection::Conflict(cause));
    }
    for (other, other_mode) in state.shares.values().flatten() {
        if controls(other, *other_mode, path) || controls(path, mode, other) {
            return Err(Rejection::Conflict(format!(
                "'{other}' is shared too, and a writer of the outer directory could replace the inner one by a symlink"
            )));
        }
    }
    Ok(())
}

fn check_framework(
    state: &State,
    principal: &str,
    grant: Option<&FrameworkGrant>,
) -> Result<(), Rejection> {
    let Some(FrameworkGrant { role, users, .. }) = grant else {
        let missing = || Rejection::NotFound(format!("framework principal '{principal}'"));
        return state.frameworks.get(principal).map(drop).ok_or_else(missing);
    };
    let is_person = principal == FIRST_ADMINISTRATOR
        || principal.starts_with(GROUP_PREFIX)
        || state.administrators.contains(principal)
        || state.memberships.get(principal).is_some_and(|own| !own.is_empty());
    if is_person {
        let cause = format!("'{principal}' is a member or an administrator; choose another name");
        Err(Rejection::Conflict(cause))
    } else if let Some(namespace) = state.namespace_of(role) {
        let cause = format!("the role belongs to the namespace '{namespace}'; choose another role");
        Err(Rejection::Conflict(cause))
    } else if !(1..=GRANTED_MAX).contains(&users.len())
        || users.iter().chain([role]).any(|name| check_member(name).is_err())
    {
        Err(Rejection::Invalid(format!(
            "a framework needs a role, and 1 to {GRANTED_MAX} user names"
        )))
    } else {
        Ok(())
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
    if let Some((other, _)) = state.frameworks.iter().find(|(_, it)| prefix_of(&it.role) == &**name)
    {
        let cause = format!("the framework '{other}' has that role; choose another name");
        return Err(Rejection::Conflict(cause));
    }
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
