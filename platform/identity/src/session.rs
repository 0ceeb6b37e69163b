//! How a browser keeps a token: one half of the secret in an `HttpOnly` cookie, and the other in the page's storage.
//!
//! Scripts cannot read the cookie. Other sites cannot make the browser send the page's half. And although the browser
//! sends cookies to every port of a host, a task that runs on a master's host receives only a useless half.

use crate::token::{Bearer, ID_DIGITS, SECRET_DIGITS, is_hex};

/// The request header with the page's half. A page that has none sends any other value.
pub const KEY_HEADER: &str = "mesolith-session";
/// The query parameter with the page's half, for links, which have no headers.
pub const KEY_PARAMETER: &str = "session";

const HALF_DIGITS: usize = SECRET_DIGITS / 2;

/// Returns the page's half of a token.
pub fn key(token: &Bearer) -> String {
    format!("{}{}", token.id, &token.secret[HALF_DIGITS..])
}

/// Returns the `Set-Cookie` header with the other half. A lifetime of 0 deletes the cookie.
pub fn cookie(token: &Bearer, lifetime_seconds: u64, is_secure: bool) -> String {
    let value = if lifetime_seconds == 0 { "" } else { &token.secret[..HALF_DIGITS] };
    let secure = if is_secure { "; Secure" } else { "" };
    format!(
        "{}={value}; Path=/; Max-Age={lifetime_seconds}; HttpOnly; SameSite=Strict{secure}",
        name(&token.id)
    )
}

/// Restores a token from the page's half and the `Cookie` headers.
pub fn join<'a>(key: &str, cookies: impl IntoIterator<Item = &'a str>) -> Option<Bearer> {
    let (id, second) = is_hex(key, ID_DIGITS + HALF_DIGITS).then(|| key.split_at(ID_DIGITS))?;
    let name = name(id);
    let mut pairs =
        cookies.into_iter().flat_map(|it| it.split(';')).filter_map(|it| it.trim().split_once('='));
    let (_, first) = pairs.find(|it| it.0 == name && is_hex(it.1, HALF_DIGITS))?;
    Some(Bearer { id: id.to_owned(), secret: format!("{first}{second}") })
}

/// The id separates the cookies of several clusters on one host.
fn name(id: &str) -> String {
    format!("mesolith-{id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_both_halves_give_the_token() {
        let token = Bearer::generate().expect("random");
        let (key, cookie) = (key(&token), cookie(&token, 60, true));
        assert!(cookie.ends_with("Max-Age=60; HttpOnly; SameSite=Strict; Secure"));
        assert!(!key.contains(&token.secret) && !cookie.contains(&token.secret));
        let sent = format!("a=b; {}", cookie.split(';').next().expect("a pair"));
        assert_eq!(join(&key, ["c=d", &sent]), Some(token));
        assert_eq!(join(&key, ["a=b"]), None);
        assert_eq!(join("none", [&*sent]), None);
        assert_eq!(join(&"\u{e4}".repeat(22), [&*sent]), None);
    }
}
