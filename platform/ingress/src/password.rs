//! The logins of a route, as proxies receive them: salted digests instead of the passwords.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// The maximum number of logins of a route. Further lines are ignored.
pub const LOGINS_MAX: usize = 100;

/// The accepted logins. The default accepts none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    salt: String,
    digests: Vec<String>,
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").finish_non_exhaustive()
    }
}

impl Password {
    /// Reads lines of `USER:PASSWORD`, or of a password for any user. An empty password is ignored.
    pub fn new(lines: &[u8], salt: String) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, salt.as_bytes());
        let lines = lines.split(|it| *it == b'\n').map(|it| it.strip_suffix(b"\r").unwrap_or(it));
        let logins =
            lines.map(|it| if it.contains(&b':') { it.to_vec() } else { [b":", it].concat() });
        let logins = logins.filter(|it| without_user(it).is_some_and(|it| it.len() > 1));
        Self { digests: logins.take(LOGINS_MAX).map(|it| digest(&key, &it)).collect(), salt }
    }

    /// Returns whether the value of an `Authorization` header has one of the logins.
    pub fn accepts(&self, authorization: &[u8]) -> bool {
        let basic = authorization.split_at_checked(6);
        let basic = basic.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"basic "));
        let login = basic.and_then(|(_, it)| BASE64_STANDARD.decode(it.trim_ascii()).ok());
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.salt.as_bytes());
        // The time of the comparison depends on the digests, which reveals nothing about a password.
        let is_known = |it: &[u8]| self.digests.contains(&digest(&key, it));
        login.is_some_and(|it| is_known(&it) || without_user(&it).is_some_and(is_known))
    }
}

/// Returns the colon of a login, and the password after it.
fn without_user(login: &[u8]) -> Option<&[u8]> {
    login.iter().position(|it| *it == b':').map(|colon| &login[colon..])
}

fn digest(key: &hmac::Key, login: &[u8]) -> String {
    BASE64_STANDARD.encode(hmac::sign(key, login))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_logins_are_accepted() {
        let password = Password::new(b"ann:a:b\r\n\nshared\nbob:\n", "salt".into());
        let accepts =
            |it: &str| password.accepts(format!("bAsic {}", BASE64_STANDARD.encode(it)).as_bytes());
        assert!(["ann:a:b", "x:shared", ":shared"].into_iter().all(accepts));
        assert!(
            !["bob:a:b", "ann:a", "bob:", ":", "", "shared", "x:Shared"].into_iter().any(accepts)
        );
        assert!(!password.accepts(b"Basic") && !password.accepts(b"Bearer OnNoYXJlZA=="));
        assert!(!serde_json::to_string(&password).expect("JSON").contains("shared"));
    }
}
