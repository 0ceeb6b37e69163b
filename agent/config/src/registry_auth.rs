//! Parses registry credentials in the format that `docker login` writes.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

/// Names and passwords (`name:password`) by the registry's host. They are not shown.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Logins(BTreeMap<String, String>);

impl fmt::Debug for Logins {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "credentials for {:?}", self.0.keys().collect::<Vec<_>>())
    }
}

#[derive(Deserialize)]
struct Login {
    auth: Option<String>,
    username: Option<String>,
    password: Option<String>,
}

impl Logins {
    /// Reads `{"auths":{"<address>":{"auth":"…"}}}`, or the older form without `auths`.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let mut whole: serde_json::Map<String, serde_json::Value> =
            serde_json::from_slice(text).map_err(|error| error.to_string())?;
        // Such as `credsStore`, which may be all that there is.
        whole.retain(|name, value| name == "auths" || value.is_object());
        let all = whole.remove("auths").unwrap_or(whole.into());
        let all: BTreeMap<String, Login> =
            serde_json::from_value(all).map_err(|error| error.to_string())?;
        let known = all.into_iter().filter_map(|(address, login)| {
            let host = host(&address).to_owned();
            login.read().map(|login| login.map(|login| (host, login))).transpose()
        });
        known.collect::<Result<_, _>>().map(Self)
    }

    /// These, and others, which count where both have one.
    #[must_use]
    pub fn with(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// What a registry is to be told (`Authorization`), if it is known here.
    pub fn authorization(&self, registry: &str) -> Option<String> {
        let login = self.0.get(host(registry))?;
        Some(format!("Basic {}", STANDARD.encode(login)))
    }
}

impl Login {
    fn read(self) -> Result<Option<String>, String> {
        if let Some(packed) = self.auth.filter(|packed| !packed.is_empty()) {
            let login =
                STANDARD.decode(packed).ok().and_then(|login| String::from_utf8(login).ok());
            let login = login.filter(|login| login.contains(':'));
            return login
                .map(Some)
                .ok_or("'auth' must be a base64-encoded user:password".to_owned());
        }
        Ok(self.username.zip(self.password).map(|(name, password)| format!("{name}:{password}")))
    }
}

/// The host of an address with its port. Docker's own registry has several names.
fn host(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    match rest.split('/').next().unwrap_or_default() {
        "docker.io" | "index.docker.io" => "registry-1.docker.io",
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_are_known_by_their_host() {
        let packed = STANDARD.encode("me:secret");
        let text = format!(
            r#"{{"auths":{{"https://index.docker.io/v1/":{{"auth":"{packed}"}},
                "r.example:5000":{{"username":"a","password":"b"}},"left.example":{{}}}}}}"#
        );
        let logins = Logins::parse(text.as_bytes()).expect("valid");
        let check = |registry, expected: Option<&str>| {
            let expected = expected.map(|login| format!("Basic {}", STANDARD.encode(login)));
            assert_eq!(logins.authorization(registry), expected, "{registry}");
        };
        check("https://registry-1.docker.io/v2/library/a", Some("me:secret"));
        check("http://r.example:5000", Some("a:b"));
        check("https://r.example", None);
        check("https://left.example", None);
        assert!(!format!("{logins:?}").contains("secret"));
    }

    #[test]
    fn both_forms_are_read_and_nonsense_is_not() {
        let old = Logins::parse(br#"{"r.example":{"auth":"YTpi","email":"x"}}"#).expect("valid");
        assert!(old.authorization("r.example").is_some());
        let none = Logins::parse(br#"{"credsStore":"pass"}"#).expect("valid");
        assert!(none.authorization("r.example").is_none());
        for wrong in ["", "[]", r#"{"auths":{"a":{"auth":"%"}}}"#, r#"{"auths":{"a":1}}"#] {
            Logins::parse(wrong.as_bytes()).expect_err(wrong);
        }
    }
}
