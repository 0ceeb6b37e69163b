//! Binds each principal of single sign-on to one account at the provider.
//!
//! Only the issuer and the subject identify an account (OIDC Core, section 5.7). A name can change, or pass to another user.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Principal;

use super::model::{SSO_PREFIX, Sso, normalized};

/// The maximum number of bound principals.
pub const SUBJECTS_MAX: usize = 100_000;

/// A user whom the provider has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The claim `sub`.
    pub subject: String,
    /// The value of the configured claim.
    pub name: String,
    /// `None` if the provider has omitted them because they are too many.
    pub groups: Option<Vec<Arc<str>>>,
}

/// The account that first signed in as a principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    pub principal: Principal,
    pub issuer: String,
    pub subject: String,
    /// The claim that gave the name. Under another claim, the account gets another principal.
    pub claim: String,
}

/// The bindings, by their normalized principals.
pub(super) type Subjects = OrdMap<Arc<str>, Arc<Binding>>;

pub(super) fn principal_of(subjects: &Subjects, sso: &Sso, user: &User) -> Principal {
    let named = format!("{SSO_PREFIX}{}", user.name);
    let is_own = |it: &&Arc<Binding>| it.subject == user.subject && it.issuer == sso.issuer;
    let earlier = || subjects.values().filter(is_own).find(|it| it.claim == sso.username_claim);
    let bound = subjects.get(&*normalized(&named)).filter(is_own).or_else(earlier);
    bound.map_or_else(|| named.into(), |it| it.principal.clone())
}

/// Returns the binding of a new principal, and rejects a principal of another account.
pub(super) fn bind(
    subjects: &Subjects,
    sso: &Sso,
    user: &User,
    principal: &Principal,
) -> Result<Option<Binding>, String> {
    match subjects.get(&*normalized(principal)) {
        Some(it) if it.subject == user.subject && it.issuer == sso.issuer => Ok(None),
        Some(_) => Err(format!(
            "{principal} belongs to another account; if that account was replaced, an administrator runs \
             `mesolith sso forget` with this principal"
        )),
        None if subjects.len() >= SUBJECTS_MAX => Err(format!(
            "{SUBJECTS_MAX} users have signed in; an administrator removes former ones with `mesolith sso forget`"
        )),
        None => Ok(Some(Binding {
            principal: principal.clone(),
            issuer: sso.issuer.clone(),
            subject: user.subject.clone(),
            claim: sso.username_claim.clone(),
        })),
    }
}
