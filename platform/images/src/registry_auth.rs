//! Parses registry credentials in the format that `docker login` writes.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

const DOCKER_HUB: &str = "registry-1.docker.io";

/// The credentials and credential helpers of a Docker configuration, by registry host.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Logins {
    stored: BTreeMap<String, Login>,
    /// An empty name disables the default helper for that registry.
    helpers: BTreeMap<String, String>,
    default_helper: String,
}

/// The credential for one registry.
#[derive(Clone, PartialEq, Eq)]
pub enum Login {
    /// `user:password`.
    Password(String),
    /// An OAuth refresh token.
    IdentityToken(String),
    /// A bearer token for the registry itself.
    RegistryToken(String),
}

impl fmt::Debug for Logins {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "credentials for {:?}", self.stored.keys().collect::<Vec<_>>())
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Login(***)")
    }
}

#[derive(Deserialize)]
struct AuthEntry {
    auth: Option<String>,
    username: Option<String>,
    password: Option<String>,
    identitytoken: Option<String>,
    registrytoken: Option<String>,
}

impl Logins {
    /// Parses `config.json`, or the older `.dockercfg` without `auths`.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let text = protocol::text_file::decode(text).map_err(|error| error.to_string())?;
        let mut document: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let mut logins = Self::default();
        if let Some(name) = document.get("credsStore").filter(|name| !name.is_null()) {
            logins.default_helper = helper_name(name)?;
        }
        let helpers = document.remove("credHelpers").unwrap_or_default();
        for (address, name) in helpers.as_object().into_iter().flatten() {
            logins.helpers.insert(host(address).to_owned(), helper_name(name)?);
        }
        document.retain(|name, value| name == "auths" || value.is_object());
        let all = document.remove("auths").unwrap_or(document.into());
        let all: BTreeMap<String, AuthEntry> =
            serde_json::from_value(all).map_err(|error| error.to_string())?;
        for (address, entry) in all {
            logins.stored.extend(entry.read()?.map(|login| (host(&address).to_owned(), login)));
        }
        Ok(logins)
    }

    /// Adds the credentials of a task, which take precedence. Its helpers are ignored, since they would run as the agent.
    #[must_use]
    pub fn with(mut self, others: Self) -> Self {
        self.helpers.extend(others.stored.keys().map(|host| (host.clone(), String::new())));
        self.stored.extend(others.stored);
        self
    }

    pub fn find(&self, registry: &str) -> Option<&Login> {
        self.stored.get(host(registry))
    }

    /// Returns the name of a registry's credential helper, and the server name to pass to it.
    pub fn helper(&self, registry: &str) -> Option<(&str, String)> {
        let host = host(registry);
        let name = self.helpers.get(host).unwrap_or(&self.default_helper);
        let server = if host == DOCKER_HUB { "https://index.docker.io/v1/" } else { host };
        (!name.is_empty()).then(|| (name.as_str(), server.to_owned()))
    }

    /// Returns the `Authorization` value for a registry that has a stored password.
    pub fn authorization(&self, registry: &str) -> Option<String> {
        let Login::Password(pair) = self.find(registry)? else { return None };
        Some(format!("Basic {}", STANDARD.encode(pair)))
    }
}

impl AuthEntry {
    fn read(self) -> Result<Option<Login>, String> {
        let set = |value: Option<String>| value.filter(|value| !value.is_empty());
        let token = set(self.registrytoken).map(Login::RegistryToken);
        if let Some(token) = token.or(set(self.identitytoken).map(Login::IdentityToken)) {
            return Ok(Some(token));
        }
        if let Some(encoded) = set(self.auth) {
            let pair = STANDARD.decode(encoded).ok().and_then(|pair| String::from_utf8(pair).ok());
            let pair = pair
                .filter(|pair| pair.contains(':'))
                .ok_or("'auth' must be a base64-encoded user:password")?;
            return Ok(Some(Login::Password(pair)));
        }
        Ok(self
            .username
            .zip(self.password)
            .map(|(name, password)| Login::Password(format!("{name}:{password}"))))
    }
}

fn helper_name(value: &serde_json::Value) -> Result<String, String> {
    let name = value.as_str().filter(|name| !name.contains('/'));
    name.map(str::to_owned).ok_or_else(|| format!("invalid credential helper name {value}"))
}

/// Returns the host of an address with its port, unless that is the scheme's default. Docker Hub has several names.
fn host(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or_default();
    match host.strip_suffix(":443").or(host.strip_suffix(":80")).unwrap_or(host) {
        "docker.io" | "index.docker.io" => DOCKER_HUB,
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_matched_by_registry_host() {
        let encoded = STANDARD.encode("me:secret");
        let text = format!(
            r#"{{"auths":{{"https://index.docker.io/v1/":{{"auth":"{encoded}"}},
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
    fn both_config_formats_are_parsed_and_invalid_ones_rejected() {
        let old = Logins::parse(br#"{"r.example":{"auth":"YTpi","email":"x"}}"#).expect("valid");
        assert!(old.authorization("r.example").is_some());
        let utf16 =
            "\u{feff}{\"r.example\":{\"auth\":\"YTpi\"}}".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(Logins::parse(&utf16.collect::<Vec<_>>()), Ok(old));
        let none = Logins::parse(br#"{"credsStore":"pass"}"#).expect("valid");
        assert!(none.authorization("r.example").is_none());
        assert_eq!(none.helper("r.example"), Some(("pass", "r.example".to_owned())));
        assert_eq!(
            Logins::default().with(none).helper("r.example"),
            None,
            "a task names no helper"
        );
        for invalid in ["", "[]", r#"{"auths":{"a":{"auth":"%"}}}"#, r#"{"auths":{"a":1}}"#] {
            Logins::parse(invalid.as_bytes()).expect_err(invalid);
        }
    }
}
