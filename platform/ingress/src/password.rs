//! The logins of a route, as proxies receive them: salted digests instead of the passwords.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// The maximum number of logins of a route. Further lines are ignored.
pub const LOGINS_MAX: usize = 100;
/// How the hashes of `htpasswd`, crypt(3) and nginx start.
const HASH_PREFIXES: [&str; 14] = [
    "$1$", "$2a$", "$2b$", "$2x$", "$2y$", "$5$", "$6$", "$7$", "$apr1$", "$argon2", "$gy$", "$y$",
    "{SHA}", "{SSHA}",
];

/// The accepted logins. The default accepts none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    salt: String,
    digests: Vec<String>,
    /// The error of [`check`]. Proxies do not receive it.
    #[serde(skip)]
    pub problem: Option<String>,
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").finish_non_exhaustive()
    }
}

impl Password {
    /// Reads lines of `USER:PASSWORD`, or of a password for any user. Comments, hashes and empty passwords are ignored.
    pub fn new(lines: &[u8], salt: String) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, salt.as_bytes());
        let usable = logins(lines).filter(|(_, login)| !is_hashed(login)).take(LOGINS_MAX);
        let digests = usable.map(|(_, login)| digest(&key, &login)).collect();
        Self { salt, digests, problem: check(lines).err() }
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

/// Checks that a secret has logins, and that all of them work. The error quotes nothing of it.
pub fn check(lines: &[u8]) -> Result<(), String> {
    if let Some((number, _)) = logins(lines).find(|(_, login)| is_hashed(login)) {
        return Err(format!(
            "line {number} has a password hash; write USER:PASSWORD, which the cluster stores encrypted"
        ));
    }
    match logins(lines).count() {
        0 => Err("there is no login; write lines of USER:PASSWORD".into()),
        1..=LOGINS_MAX => Ok(()),
        _ => Err(format!("there are more than {LOGINS_MAX} logins; remove some")),
    }
}

/// Iterates over the logins with their line numbers. A password for any user gets an empty user.
fn logins(text: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> {
    (1..).zip(text.split(|byte| *byte == b'\n')).filter_map(|(number, line)| {
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let login = if line.contains(&b':') { line.to_vec() } else { [b":", line].concat() };
        let has_password = without_user(&login)?.trim_ascii().len() > 1;
        (has_password && !line.trim_ascii_start().starts_with(b"#")).then_some((number, login))
    })
}

fn is_hashed(login: &[u8]) -> bool {
    let password = without_user(login).map_or(login, |rest| &rest[1..]);
    // Compose files double each dollar sign, and lines are copied from them.
    let password = String::from_utf8_lossy(password).replace("$$", "$");
    HASH_PREFIXES.iter().any(|prefix| password.starts_with(prefix))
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
    fn comments_blank_lines_and_hashes_are_no_logins() {
        let ignored =
            ["#", " #bob:old", " ", "cy: ", "di:$2y$05$abc", "ed:{SHA}abc=", "fay:$$apr1$$a$$b"];
        let lines = format!("\u{feff}ann:#$a\n{}", ignored.join("\n"));
        let password = Password::new(lines.as_bytes(), "salt".into());
        let accepts = |login: &str| {
            password.accepts(format!("Basic {}", BASE64_STANDARD.encode(login)).as_bytes())
        };
        assert!(accepts("ann:#$a"));
        for line in ignored {
            assert!(!accepts(line) && !accepts(&format!("x:{line}")), "{line}");
        }
        assert!(password.problem.expect("a problem").starts_with("line 6 has a password hash"));
        assert!(check(b"# staff\n").is_err() && check(b"# staff\nann:a").is_ok());
    }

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
