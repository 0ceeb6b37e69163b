//! Decides the creation and revocation of tokens, sign-ins, and the settings of single sign-on.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::{Principal, Time};

use super::model::{
    GROUPS_MAX, Kind, LIFETIME_MS_MAX, METRICS_PREFIX, RETENTION_MS, Sso, TOKENS_MAX,
    TOKENS_PER_PRINCIPAL_MAX, Token, TokenId, is_sso, normalized,
};
use super::subjects::bind;
use super::{Event, State, User};
use crate::Rejection;

/// The part of [`TOKENS_MAX`] that only administrators can use.
const TOKENS_RESERVED: usize = 1000;
const NAME_BYTES_MAX: usize = 64;
/// With its prefix, the name must fit the 128 characters that the journal records of a caller.
const SSO_NAME_BYTES_MAX: usize = 120;
const TEXT_BYTES_MAX: usize = 256;
const CA_BYTES_MAX: usize = 32 << 10;
const GROUPS_OMITTED: &str = "the provider omitted the user's groups, because they are too many; let it send only the \
                              groups that are assigned to this application";

/// A token to create.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// Its random id.
    pub id: TokenId,
    /// The SHA-256 hash of its secret.
    pub hash: Bytes,
    /// The principal that it authenticates.
    pub principal: Principal,
    /// How it is created.
    pub kind: Kind,
    /// The creator's note.
    pub description: String,
    /// The requested lifetime, which a parent can shorten.
    pub lifetime_ms: u64,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Creates a token for an authenticated `creator`.
        CreateToken {
            token: NewToken,
            creator: Principal,
            /// The token that the creator authenticated with.
            presented: Option<TokenId>,
            /// Whether the creator authenticated with a password of `--credentials`.
            has_password: bool,
            /// Whether the creator may administer the token's principal. The token then does not depend on the creator's.
            is_administrator: bool,
            /// Whether the feature level allows [`Token::issuers`].
            records_issuers: bool,
        },
        /// Creates a session for a user whom the provider of `sso` has confirmed.
        SignIn { id: TokenId, hash: Bytes, sso: Arc<Sso>, user: User },
        /// Frees a principal, or with `None` all, for the next account that signs in with its name. Its sessions end.
        ForgetSubject { principal: Option<Principal> },
        /// Revokes tokens, and those that were created with them.
        RevokeTokens { ids: Vec<TokenId> },
        /// Configures or removes single sign-on. The sessions end unless the new settings admit them too.
        ConfigureSso { sso: Option<Arc<Sso>> },
        /// Suspends the tokens and permissions in the state until the restore of the cluster is confirmed.
        SuspendAccess {},
    }
}

pub(crate) fn decide(
    platform: &crate::State,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &platform.people;
    match command {
        Command::CreateToken {
            token,
            creator,
            presented,
            has_password,
            is_administrator,
            records_issuers,
        } => {
            let presented = presented.as_ref().map(|id| valid(state, now, id)).transpose()?;
            let mut stored = token.stored(creator, now)?;
            if let Some((_, presented)) = presented.filter(|_| *records_issuers) {
                stored.issuers = presented.holders().filter(|it| *it != creator).cloned().collect();
            }
            let is_own = token.principal == *creator;
            // The provider must confirm its principals and their groups again when a session ends.
            let is_independent =
                *is_administrator && token.kind == Kind::Token && !is_sso(&token.principal);
            if !is_own {
                let name = token.principal.strip_prefix(METRICS_PREFIX);
                check_principal(name.unwrap_or(&token.principal)).map_err(invalid)?;
            }
            if !is_own && !is_independent || token.principal.starts_with("node:") {
                return Err(invalid(format!(
                    "{creator} cannot have a token of {}",
                    token.principal
                )));
            }
            match presented.filter(|_| !is_independent) {
                Some((id, parent)) => {
                    if parent.principal != token.principal {
                        return Err(invalid(format!("token {id} does not belong to {creator}")));
                    }
                    stored.parent = Some(id.clone());
                    stored.expires = stored.expires.min(parent.expires);
                    stored.needs_credential = parent.needs_credential;
                }
                None if is_sso(creator) && is_own => {
                    return Err(invalid(format!("{creator} has no session of single sign-on")));
                }
                None => stored.needs_credential = *has_password && is_own,
            }
            add(state, now, (&token.id, stored), is_independent)
        }
        Command::SignIn { id, hash, sso, user } => {
            if !state.sso.as_ref().is_some_and(|it| sso.admits_the_same_as(it)) {
                return Err(Rejection::Conflict(
                    "single sign-on has changed; sign in again".into(),
                ));
            }
            sign_in(platform, now, (id, hash), sso, user)
        }
        Command::ForgetSubject { principal } => forget(state, now, principal.as_ref()),
        Command::RevokeTokens { ids } => {
            if let Some(id) = ids.iter().find(|it| !state.tokens.contains_key(*it)) {
                return Err(Rejection::NotFound(format!("token {id}")));
            }
            Ok(revoke(state, now, ids.iter().cloned().collect()).into_iter().collect())
        }
        Command::ConfigureSso { sso } => configure(state, now, sso.as_ref()),
        Command::SuspendAccess {} => {
            Ok(Vec::from_iter((!state.is_suspended).then_some(Event::AccessSuspended {})))
        }
    }
}

fn invalid(text: impl Into<String>) -> Rejection {
    Rejection::Invalid(text.into())
}

fn valid<'a>(
    state: &'a State,
    now: Time,
    id: &'a TokenId,
) -> Result<(&'a TokenId, &'a Token), Rejection> {
    let token = state.tokens.get(id).filter(|it| it.is_valid(now));
    let ended = || Rejection::Conflict(format!("token {id} has expired or was revoked"));
    Ok((id, token.ok_or_else(ended)?))
}

/// Rejects a name that could be taken for a node, a group or a principal of single sign-on.
pub fn check_principal(name: &str) -> Result<(), String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._@-".contains(it);
    if name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(is_plain)
        && name.len() <= NAME_BYTES_MAX
    {
        return Ok(());
    }
    Err(format!(
        "a principal must start with a letter or digit, and have at most {NAME_BYTES_MAX} letters, digits and '._@-'"
    ))
}

fn is_text(text: &str) -> bool {
    text.len() <= TEXT_BYTES_MAX && !text.chars().any(char::is_control)
}

fn check_lifetime(milliseconds: u64) -> Result<(), Rejection> {
    let is_valid = (1000..=LIFETIME_MS_MAX).contains(&milliseconds);
    is_valid.then_some(()).ok_or_else(|| invalid("the lifetime must be from 1 second to 5 years"))
}

impl NewToken {
    fn stored(&self, creator: &Principal, now: Time) -> Result<Token, Rejection> {
        check_lifetime(self.lifetime_ms)?;
        if !is_text(&self.description) {
            return Err(invalid(format!(
                "the description must be one line of at most {TEXT_BYTES_MAX} bytes"
            )));
        }
        Ok(Token {
            principal: self.principal.clone(),
            hash: self.hash.clone(),
            kind: self.kind,
            description: self.description.clone(),
            creator: creator.clone(),
            issuers: BTreeSet::new(),
            parent: None,
            needs_credential: false,
            created: now,
            expires: now.after_ms(self.lifetime_ms),
            revoked: None,
        })
    }
}

fn sign_in(
    platform: &crate::State,
    now: Time,
    (id, hash): (&TokenId, &Bytes),
    sso: &Sso,
    user: &User,
) -> Result<Vec<Event>, Rejection> {
    let (state, name) = (&platform.people, &user.name);
    let groups = user.groups.as_deref().unwrap_or_default();
    if user.subject.is_empty() || !is_text(&user.subject) {
        return Err(invalid(format!(
            "the claim 'sub' must be one line of 1 to {TEXT_BYTES_MAX} bytes"
        )));
    }
    if name.is_empty()
        || name.len() > SSO_NAME_BYTES_MAX
        || !name.chars().all(|it| it.is_ascii_graphic())
    {
        return Err(invalid(format!(
            "the claim '{}' must have 1 to {SSO_NAME_BYTES_MAX} ASCII characters without spaces; an administrator \
             can choose another with `mesolith sso configure --username-claim`",
            sso.username_claim
        )));
    }
    let principal = state.principal_of(sso, user);
    let binding = bind(&state.subjects, sso, user, &principal).map_err(Rejection::Conflict)?;
    let bound = binding.map(|binding| Event::SubjectBound { binding: Arc::new(binding) });
    let needs_groups =
        || !sso.allowed_groups.is_empty() || platform.namespaces.depends_on_groups(&principal);
    if user.groups.is_none() && needs_groups() {
        return Err(invalid(GROUPS_OMITTED));
    }
    let is_allowed = |group: &Arc<str>| sso.allowed_groups.iter().any(|it| **it == **group);
    if !sso.allowed_groups.is_empty() && !groups.iter().any(is_allowed) {
        return Err(invalid(format!(
            "{name} is in no group that may sign in to this cluster; ask an administrator"
        )));
    }
    let groups: BTreeSet<_> = groups.iter().filter(|it| is_text(it)).cloned().collect();
    if groups.len() > GROUPS_MAX {
        return Err(invalid(format!(
            "{name} is in more than {GROUPS_MAX} groups; let the provider filter the claim '{}'",
            sso.groups_claim
        )));
    }
    let token = NewToken {
        id: id.clone(),
        hash: hash.clone(),
        principal: principal.clone(),
        kind: Kind::Session,
        description: if user.groups.is_none() { GROUPS_OMITTED } else { "" }.into(),
        lifetime_ms: sso.session_ms,
    };
    let mut events = add(state, now, (id, token.stored(&principal, now)?), false)?;
    events.extend(bound);
    let groups: Vec<_> = groups.into_iter().collect();
    if state.groups_of(&principal) != groups {
        events.push(Event::GroupsRecorded { principal, groups });
    }
    Ok(events)
}

fn forget(
    state: &State,
    now: Time,
    principal: Option<&Principal>,
) -> Result<Vec<Event>, Rejection> {
    let key = principal.map(|it| normalized(it));
    match &key {
        Some(key) if !state.subjects.contains_key(&**key) => {
            return Err(Rejection::NotFound(format!("an account that signed in as {key}")));
        }
        None if state.subjects.is_empty() => return Ok(Vec::new()),
        _ => {}
    }
    let is_affected =
        |name: &str| is_sso(name) && key.as_ref().is_none_or(|key| *key == normalized(name));
    let sessions = state.tokens().filter(|(_, it)| is_affected(&it.principal));
    let revoked = revoke(state, now, sessions.map(|(id, _)| id.clone()).collect());
    let forgotten = Event::SubjectForgotten { principal: principal.cloned() };
    Ok([forgotten].into_iter().chain(revoked).collect())
}

/// Adds a token within the limits. It comes first, so that pruning keeps the groups of its principal.
fn add(
    state: &State,
    now: Time,
    (id, token): (&TokenId, Token),
    uses_reserve: bool,
) -> Result<Vec<Event>, Rejection> {
    if state.tokens.contains_key(id) {
        return Err(Rejection::Conflict(format!("token {id} exists; retry")));
    }
    let (valid, mut ended): (Vec<_>, Vec<_>) = state.tokens().partition(|(_, it)| it.is_valid(now));
    if valid.len() >= TOKENS_MAX - if uses_reserve { 0 } else { TOKENS_RESERVED } {
        return Err(Rejection::Conflict(format!(
            "the cluster has {} valid tokens; revoke some with `mesolith token revoke`",
            valid.len()
        )));
    }
    let own: Vec<_> = valid.iter().filter(|(_, it)| it.principal == token.principal).collect();
    let mut displaced = None;
    if own.len() >= TOKENS_PER_PRINCIPAL_MAX {
        let parents: BTreeSet<_> =
            own.iter().flat_map(|(_, it)| &it.parent).chain(&token.parent).collect();
        let sessions =
            own.iter().filter(|(id, it)| it.kind == Kind::Session && !parents.contains(id));
        let (oldest, _) = sessions.min_by_key(|(_, it)| it.created).ok_or_else(|| {
            Rejection::Conflict(format!(
                "{} has {TOKENS_PER_PRINCIPAL_MAX} valid tokens; revoke some with `mesolith token revoke`",
                token.principal
            ))
        })?;
        displaced = Some(Event::TokensRevoked { ids: vec![Arc::clone(oldest)] });
    }
    ended.sort_by_key(|(_, it)| it.end());
    let old = ended.partition_point(|(_, it)| now.since_ms(it.end()) >= RETENTION_MS);
    let excess = (state.tokens.len() + 1).saturating_sub(TOKENS_MAX);
    let ids: Vec<_> = ended.iter().take(old.max(excess)).map(|(id, _)| Arc::clone(id)).collect();
    let pruned = (!ids.is_empty()).then_some(Event::TokensPruned { ids });
    let created = Event::TokenCreated { id: id.clone(), token: token.into() };
    Ok([created].into_iter().chain(displaced).chain(pruned).collect())
}

/// Revokes the valid ones among `ids` and their descendants.
pub(crate) fn revoke(state: &State, now: Time, mut ids: BTreeSet<TokenId>) -> Option<Event> {
    let valid: Vec<_> = state.tokens().filter(|(_, it)| it.is_valid(now)).collect();
    loop {
        let is_orphan = |token: &Token| token.parent.as_ref().is_some_and(|it| ids.contains(it));
        let orphans = valid.iter().filter(|(id, it)| !ids.contains(*id) && is_orphan(it));
        let orphans: Vec<_> = orphans.map(|(id, _)| Arc::clone(id)).collect();
        if orphans.is_empty() {
            break;
        }
        ids.extend(orphans);
    }
    let ids: Vec<_> =
        valid.into_iter().map(|it| it.0).filter(|it| ids.contains(*it)).cloned().collect();
    (!ids.is_empty()).then_some(Event::TokensRevoked { ids })
}

fn configure(state: &State, now: Time, sso: Option<&Arc<Sso>>) -> Result<Vec<Event>, Rejection> {
    if let Some(sso) = sso {
        check_lifetime(sso.session_ms)?;
        let texts = [&sso.issuer, &sso.client_id, &sso.username_claim, &sso.groups_claim];
        let mut texts = texts.into_iter().chain(&sso.scopes).chain(&sso.allowed_groups);
        if texts.any(|it| it.is_empty() || !is_text(it))
            || sso.scopes.len().max(sso.allowed_groups.len()) > GROUPS_MAX
            || sso.ca.as_ref().is_some_and(|it| it.len() > CA_BYTES_MAX)
        {
            return Err(invalid(format!(
                "each setting must be one line of 1 to {TEXT_BYTES_MAX} bytes, a list have at most {GROUPS_MAX} \
                 items, and the CA at most {CA_BYTES_MAX} bytes"
            )));
        }
    }
    if state.sso.as_ref() == sso {
        return Ok(Vec::new());
    }
    let keeps = state.sso.as_ref().zip(sso).is_some_and(|(old, new)| old.admits_the_same_as(new));
    let sessions = state.tokens().filter(|(_, it)| !keeps && is_sso(&it.principal));
    let revoked = revoke(state, now, sessions.map(|(id, _)| id.clone()).collect());
    Ok([Event::SsoConfigured { sso: sso.cloned() }].into_iter().chain(revoked).collect())
}
