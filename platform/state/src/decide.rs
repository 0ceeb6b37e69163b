//! Decides a command. Whichever command ends a principal's role also ends the tokens and webhooks that this principal has created.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::{Principal, Time};

use crate::namespaces::{FIRST_ADMINISTRATOR, prefix_of_job};
use crate::people::{Event, Kind, Token, revoke};
use crate::webhooks::{self, Subscription, Webhook};
use crate::{Command, Rejection, State, nodes};

impl State {
    /// Decides a command without changing the state.
    pub fn decide(&self, now: Time, command: &Command) -> Result<Vec<crate::Event>, Rejection> {
        let mut events = self.decide_subject(now, command)?;
        if events.iter().any(can_demote) {
            let mut after = self.clone();
            for event in &events {
                after.apply(now, event);
            }
            events.extend(revocation(self, &after, now).map(crate::Event::People));
            events.extend(join_revocations(self, &after, now));
            events.extend(suspensions(self, &after));
        }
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

fn can_demote(event: &crate::Event) -> bool {
    matches!(
        event,
        crate::Event::Namespaces(_) | crate::Event::People(Event::GroupsRecorded { .. })
    )
}

/// Revokes the join tokens of former administrators, and of the principals that those hold a token of.
fn join_revocations(before: &State, after: &State, now: Time) -> Vec<crate::Event> {
    let is_demoted = |principal: &Principal| {
        standing(before, principal) == Standing::Administrator
            && standing(after, principal) != Standing::Administrator
    };
    let is_ended = |creator: &Principal| {
        let mut own = before.people.tokens().filter(|(_, token)| token.principal == *creator);
        is_demoted(creator) || own.any(|(_, token)| token.holders().any(is_demoted))
    };
    let tokens = before.nodes.tokens();
    let ended =
        tokens.filter(|(_, it)| it.is_usable(now) && it.creator.as_ref().is_some_and(is_ended));
    ended.map(|(id, _)| nodes::Event::JoinTokenRevoked { id: id.clone() }.into()).collect()
}

/// Suspends the webhooks whose authors could read their notifications, and no longer can.
fn suspensions(before: &State, after: &State) -> Vec<crate::Event> {
    let may_read = |state: &State, author: &Principal, webhook: &str| {
        let memberships = state.namespaces.memberships_of(author, state.people.groups_of(author));
        standing(state, author) == Standing::Administrator
            || prefix_of_job(webhook)
                .zip(memberships)
                .is_some_and(|(name, all)| all.contains_key(name))
    };
    let ended = after.webhooks.webhooks.iter().filter(|(name, webhook)| {
        let author = webhook.subscription.author.as_ref();
        author
            .is_some_and(|author| may_read(before, author, name) && !may_read(after, author, name))
    });
    let suspend = |(name, webhook): (&Arc<str>, &Arc<Webhook>)| {
        let subscription = Subscription { is_suspended: true, ..webhook.subscription.clone() };
        webhooks::Event::WebhookSet { webhook: name.clone(), subscription }.into()
    };
    ended.map(suspend).collect()
}

/// Revokes the tokens that demoted principals hold.
fn revocation(before: &State, after: &State, now: Time) -> Option<Event> {
    let holders: BTreeSet<_> = before.people.tokens().flat_map(|(_, it)| it.holders()).collect();
    let demoted: BTreeMap<_, _> = holders
        .into_iter()
        .map(|holder| (holder, standing(before, holder)))
        .filter(|(holder, former)| standing(after, holder) < *former)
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
