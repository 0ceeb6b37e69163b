//! Decides a command. Whichever command ends a principal's role also revokes the tokens that this principal has created.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{Principal, Time};

use crate::namespaces::FIRST_ADMINISTRATOR;
use crate::people::{Event, Kind, Token, revoke};
use crate::{Command, Rejection, State};

impl State {
    /// Decides a command without changing the state.
    pub fn decide(&self, now: Time, command: &Command) -> Result<Vec<crate::Event>, Rejection> {
        let mut events = self.decide_subject(now, command)?;
        events.extend(revocation(self, now, &events).map(crate::Event::People));
        Ok(events)
    }
}

/// The most that the memberships give a principal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Outsider,
    Member,
    Administrator,
}

fn standing(state: &State, principal: &Principal) -> Standing {
    let (namespaces, groups) = (&state.namespaces, state.people.groups_of(principal));
    if namespaces.is_administrator(principal, groups)
        || state.nodes.is_managed() && &**principal == FIRST_ADMINISTRATOR
    {
        Standing::Administrator
    } else if namespaces.memberships_of(principal, groups).is_some_and(|all| !all.is_empty()) {
        Standing::Member
    } else {
        Standing::Outsider
    }
}

/// Returns the revocation that must follow the events of a command.
fn revocation(before: &State, now: Time, events: &[crate::Event]) -> Option<Event> {
    let can_demote = |event: &crate::Event| {
        matches!(
            event,
            crate::Event::Namespaces(_) | crate::Event::People(Event::GroupsRecorded { .. })
        )
    };
    if !events.iter().any(can_demote) {
        return None;
    }
    let mut after = before.clone();
    for event in events {
        after.apply(now, event);
    }
    let holders: BTreeSet<_> = before.people.tokens().flat_map(|(_, it)| it.holders()).collect();
    let demoted: BTreeMap<_, _> = holders
        .into_iter()
        .map(|holder| (holder, standing(before, holder)))
        .filter(|(holder, former)| standing(&after, holder) < *former)
        .collect();
    // A session has only the permissions of the principal that has signed in. Only the ACLs, which have not changed, can
    // have let a member create a token for another principal.
    let is_ended = |token: &Token| {
        let ends_with = |holder: &Principal| match demoted.get(holder) {
            Some(Standing::Administrator) => true,
            former => former.is_some() && *holder == token.principal,
        };
        token.kind == Kind::Token && token.holders().any(ends_with)
    };
    let ended = before.people.tokens().filter(|(_, token)| is_ended(token));
    revoke(&after.people, now, ended.map(|(id, _)| id.clone()).collect())
}
