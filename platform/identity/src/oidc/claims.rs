//! Reads a user's name and groups from verified claims.

use std::sync::Arc;

use platform_state::people::Sso;
use serde_json::Value;

/// A user whom the provider has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The value of the configured claim.
    pub name: String,
    /// The provider's groups.
    pub groups: Vec<Arc<str>>,
}

/// Finds a claim by its name or, as in `realm_access.roles`, by its path.
pub(super) fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let by_path = || name.split('.').try_fold(claims, |value, key| value.get(key));
    claims.get(name).or_else(by_path).filter(|value| !value.is_null())
}

/// Takes each value from the first of `sources` that has it.
pub(super) fn user(sso: &Sso, sources: &[Value]) -> Result<User, String> {
    let claim = &sso.username_claim;
    let named = sources.iter().find_map(|it| Some((it, find(it, claim)?.as_str()?)));
    let (source, name) = named.ok_or_else(|| {
        format!(
            "it returned no claim '{claim}'; an administrator can request it with `mesolith sso configure --scope`, \
             or choose another with --username-claim"
        )
    })?;
    if claim == "email" && !matches!(source["email_verified"], Value::Null | Value::Bool(true)) {
        return Err("it has not verified the email address; verify it there".into());
    }
    let groups = match sources.iter().find_map(|it| find(it, &sso.groups_claim)) {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).map(Arc::from).collect(),
        Some(Value::String(only)) => vec![only.as_str().into()],
        _ => Vec::new(),
    };
    Ok(User { name: name.to_owned(), groups })
}
