//! Reads a user's name and groups from verified claims.

use std::sync::Arc;

use platform_state::people::{Addresses, Sso, User};
use serde_json::Value;

/// Finds a claim by its name or, as in `realm_access.roles`, by its path.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let by_path = || name.split('.').try_fold(claims, |value, key| value.get(key));
    claims.get(name).or_else(by_path).filter(|value| !value.is_null())
}

/// Returns whether the claims of an ID token make the user info unnecessary.
pub(super) fn are_complete(sso: &Sso, claims: &Value) -> bool {
    [&sso.username_claim, &sso.groups_claim].iter().all(|name| find(claims, name).is_some())
        && (!checks_address(sso) || verdict(claims).is_some())
}

fn checks_address(sso: &Sso) -> bool {
    sso.username_claim == "email" && sso.addresses != Addresses::Any
}

/// Returns whether a source calls its address verified, if it says. Cognito sends a string, and Entra ID its own claim.
fn verdict(source: &Value) -> Option<bool> {
    let value = find(source, "email_verified").or_else(|| find(source, "xms_edov"))?;
    Some(*value == true || value.as_str().is_some_and(|it| it.eq_ignore_ascii_case("true")))
}

fn check_address(sso: &Sso, sources: &[Value], address: &str) -> Result<(), String> {
    let is_confirmed = sources.iter().any(|source| {
        verdict(source) == Some(true)
            && source["email"].as_str().is_none_or(|it| it.eq_ignore_ascii_case(address))
    });
    let cause = if sources.iter().any(|it| verdict(it) == Some(false)) {
        "it has not verified the email address; verify it there"
    } else if !is_confirmed && sso.addresses == Addresses::Verified {
        "it does not say that the email address is verified; let it send the claim email_verified or xms_edov"
    } else {
        return Ok(());
    };
    Err(format!(
        "{cause}. An administrator can instead pass another --username-claim to `mesolith sso configure`, or \
         --trust-unverified-email if users cannot choose their addresses"
    ))
}

/// Takes each value from the first of `sources` that has it. The first is the ID token.
pub(super) fn user(sso: &Sso, sources: &[Value]) -> Result<User, String> {
    let text = |claim: &str| sources.iter().find_map(|it| find(it, claim)?.as_str());
    let claim = &sso.username_claim;
    let name = text(claim).ok_or_else(|| {
        format!(
            "it returned no claim '{claim}'; an administrator can request it with `mesolith sso configure --scope`, \
             or choose another with --username-claim"
        )
    })?;
    if checks_address(sso) {
        check_address(sso, sources, name)?;
    }
    // Entra ID replaces more than 200 groups by a reference to its own API.
    let omits_groups =
        |it: &Value| !it["_claim_names"][&sso.groups_claim].is_null() || it["hasgroups"] == true;
    let groups = match sources.iter().find_map(|it| find(it, &sso.groups_claim)) {
        Some(Value::Array(all)) => {
            Some(all.iter().filter_map(Value::as_str).map(Arc::from).collect())
        }
        Some(Value::String(only)) => Some(vec![only.as_str().into()]),
        _ if sources.iter().any(omits_groups) => None,
        _ => Some(Vec::new()),
    };
    Ok(User { subject: text("sub").unwrap_or_default().to_owned(), name: name.to_owned(), groups })
}
