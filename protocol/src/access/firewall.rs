//! `--firewall-rules`: HTTP endpoints that are disabled.

use std::fmt;
use std::str::FromStr;

use serde::Deserialize;

use super::acls::repeated;

/// Endpoints whose path extends that of another endpoint.
const NESTED: [&str; 3] = ["/api/v1/scheduler", "/api/v1/executor", "/metrics/snapshot"];

/// Mesos's `Firewall` message.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Firewall {
    #[serde(default)]
    disabled_endpoints: DisabledEndpoints,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct DisabledEndpoints {
    #[serde(default, deserialize_with = "repeated")]
    paths: Vec<String>,
}

impl Firewall {
    /// Returns whether a percent-decoded request path leads to a disabled endpoint.
    pub fn disables(&self, path: &str) -> bool {
        let path = without_process(path);
        let is_routed_elsewhere = |rule: &str| {
            NESTED.iter().any(|nested| nested.len() > rule.len() && is_within(path, nested))
        };
        let mut rules = self.disabled_endpoints.paths.iter().map(|rule| without_process(rule));
        rules.any(|rule| is_within(path, rule) && !is_routed_elsewhere(rule))
    }

    /// Returns the disabled paths, without a process prefix such as `/master`.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.disabled_endpoints.paths.iter().map(|rule| without_process(rule))
    }
}

fn without_process(path: &str) -> &str {
    let stripped = path.strip_prefix("/master").or_else(|| path.strip_prefix("/slave(1)"));
    stripped.filter(|rest| rest.starts_with('/')).unwrap_or(path)
}

fn is_within(path: &str, endpoint: &str) -> bool {
    path.strip_prefix(endpoint).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl FromStr for Firewall {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut firewall: Self = serde_json::from_str(text)?;
        for path in &mut firewall.disabled_endpoints.paths {
            *path = format!("/{}", path.trim().trim_matches('/'));
        }
        Ok(firewall)
    }
}

impl fmt::Display for Firewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}",
            serde_json::json!({"disabled_endpoints": {"paths": self.disabled_endpoints.paths}})
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_of_a_disabled_endpoint_is_blocked() {
        let rules = r#"{"disabled_endpoints":{"paths":["/master/state","api/v1/"]}}"#;
        let firewall: Firewall = rules.parse().expect("valid rules");
        for path in ["/state", "/master/state/x", "/slave(1)/state", "/api/v1", "/api/v1/x"] {
            assert!(firewall.disables(path), "{path}");
        }
        for path in ["/state-summary", "/api/v1/scheduler", "/"] {
            assert!(!firewall.disables(path), "{path}");
        }
        r#"{"disabled_endpoint":{}}"#.parse::<Firewall>().expect_err("a misspelled key");
    }
}
