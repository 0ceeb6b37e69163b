//! Builds the `AgentInfo` from the flags and the detected host resources.

use std::fmt::Write;
use std::net::IpAddr;

use agent_config::isolation::IsolatorKind;
use agent_config::{Flags, ReconfigurationPolicy};
use agent_containers::isolators::gpu::nvidia;
use agent_model::allocation::scalar;
use protocol::attribute::{self, AttributeError};
use protocol::resource::{self, TextError};
use protocol::v1::{AgentInfo, Resource};

use super::sizes::Sizes;

/// Ports offered when the flag names none.
const PORTS: &str = "ports:[31000-32000]";

/// The reason why the `AgentInfo` cannot be built or has changed illegally.
#[derive(Debug, thiserror::Error)]
pub enum InfoError {
    /// `--resources` is invalid.
    #[error("invalid --resources")]
    Resources(#[from] TextError),
    /// `--attributes` is invalid.
    #[error("invalid --attributes")]
    Attributes(#[from] AttributeError),
    /// The configured GPUs are not available.
    #[error("{0}")]
    Gpus(String),
    /// A host resource cannot be detected.
    #[error("cannot detect the amount of {0}; set it in --resources")]
    Detect(&'static str),
    /// The hostname changed. The masters tie an agent id to its hostname.
    #[error(
        "the agent's hostname changed from {before} to {now}: the masters would reject it and its \
         tasks would be killed; pass --hostname={before}, or reboot the host, which keeps its volumes"
    )]
    Renamed {
        /// The previous hostname.
        before: String,
        /// The current hostname.
        now: String,
    },
    /// The configuration changed in a way that the policy does not allow.
    #[error(
        "the agent's {what} changed since it last ran, which --reconfiguration-policy={policy} does not allow"
    )]
    Changed {
        /// The changed field.
        what: &'static str,
        /// The policy in force.
        policy: &'static str,
    },
}

/// Describes the agent that listens on `port`.
pub(crate) fn describe(config: &Flags, ip: IpAddr, port: u16) -> Result<AgentInfo, InfoError> {
    Ok(AgentInfo {
        hostname: hostname(config, ip),
        port: Some(i32::from(config.advertise_port.unwrap_or(port))),
        resources: resources(config)?,
        attributes: attribute::parse(&config.attributes)?,
        domain: config.domain.clone(),
        ..Default::default()
    })
}

/// Returns the hostname. An agent on a loopback address uses that address, since the host's name may resolve elsewhere.
pub(crate) fn hostname(config: &Flags, ip: IpAddr) -> String {
    if let Some(configured) = &config.hostname {
        return configured.clone();
    }
    let own = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    own.filter(|_| config.hostname_lookup && !ip.is_loopback()).unwrap_or_else(|| ip.to_string())
}

fn resources(config: &Flags) -> Result<Vec<Resource>, InfoError> {
    let configured = resource::parse(&config.resources, &config.default_role)?;
    let is_named = |name: &str| configured.iter().any(|resource| resource.name == name);
    let mut detected = String::new();
    for (name, amount) in Sizes::new(config).detect() {
        write_scalar(&mut detected, name, amount.ok_or(InfoError::Detect(name))?);
    }
    let has_gpus = config.isolation.wanted().contains(&IsolatorKind::Gpus);
    let gpus = if has_gpus { nvidia::found(config).map_err(InfoError::Gpus)?.len() } else { 0 };
    let named = scalar(&configured, "gpus") as usize;
    if has_gpus && named > gpus {
        let message = format!("--resources specifies {named} gpus, but {gpus} are available");
        return Err(InfoError::Gpus(message));
    }
    if gpus > 0 && !is_named("gpus") {
        write_scalar(&mut detected, "gpus", gpus as u64);
    }
    if !is_named("ports") {
        detected.push_str(PORTS);
    }
    let detected = resource::parse(&detected, &config.default_role)?;
    let maps_ports = config.isolation.is_named(IsolatorKind::PortMapping);
    let is_offered =
        |it: &Resource| !maps_ports || it.name != agent_config::network::EPHEMERAL_PORTS;
    Ok(configured.into_iter().filter(is_offered).chain(detected).collect())
}

fn write_scalar(text: &mut String, name: &str, value: u64) {
    // Writing to a string does not fail.
    let _ = write!(text, "{name}:{value};");
}

/// Checks the changes since the agent's last run against the policy.
pub(crate) fn check_change(
    before: &AgentInfo,
    now: &AgentInfo,
    policy: ReconfigurationPolicy,
) -> Result<(), InfoError> {
    if before.hostname != now.hostname {
        let (before, now) = (before.hostname.clone(), now.hostname.clone());
        return Err(InfoError::Renamed { before, now });
    }
    let changed = |what, policy| Err(InfoError::Changed { what, policy });
    match policy {
        ReconfigurationPolicy::Any => Ok(()),
        _ if before.port != now.port => changed("port", "equal or additive"),
        ReconfigurationPolicy::Equal if before.resources != now.resources => {
            changed("resources", "equal")
        }
        ReconfigurationPolicy::Equal if before.attributes != now.attributes => {
            changed("attributes", "equal")
        }
        ReconfigurationPolicy::Equal if before.domain != now.domain => changed("domain", "equal"),
        ReconfigurationPolicy::Equal => Ok(()),
        ReconfigurationPolicy::Additive
            if before.domain.is_some() && before.domain != now.domain =>
        {
            changed("domain", "additive")
        }
        ReconfigurationPolicy::Additive if !grew(before, now) => changed("resources", "additive"),
        ReconfigurationPolicy::Additive => {
            let is_kept = before.attributes.iter().all(|it| now.attributes.contains(it));
            if is_kept { Ok(()) } else { changed("attributes", "additive") }
        }
    }
}

/// Returns whether all previous resources are still offered.
fn grew(before: &AgentInfo, now: &AgentInfo) -> bool {
    before.resources.iter().all(|old| now.resources.iter().any(|new| contains(new, old)))
}

fn contains(new: &Resource, old: &Resource) -> bool {
    let described = |resource: &Resource| Resource {
        scalar: None,
        ranges: None,
        set: None,
        ..resource.clone()
    };
    if described(new) != described(old) {
        return false;
    }
    let scalar = |resource: &Resource| resource.scalar.as_ref().map_or(0.0, |scalar| scalar.value);
    let ranges = |resource: &Resource| resource.ranges.clone().unwrap_or_default().range;
    let items = |resource: &Resource| resource.set.clone().unwrap_or_default().item;
    let is_within = |inner: &protocol::v1::value::Range| {
        ranges(new).iter().any(|outer| outer.begin <= inner.begin && inner.end <= outer.end)
    };
    scalar(new) >= scalar(old)
        && ranges(old).iter().all(is_within)
        && items(old).iter().all(|item| items(new).contains(item))
}

#[cfg(test)]
mod tests {
    use agent_config::ReconfigurationPolicy::{Additive, Any, Equal};

    use super::*;

    fn info(resources: &str, attributes: &str) -> AgentInfo {
        AgentInfo {
            hostname: "h".to_owned(),
            resources: resource::parse(resources, "*").expect("resources"),
            attributes: attribute::parse(attributes).expect("attributes"),
            ..Default::default()
        }
    }

    fn check(now: &AgentInfo, allowed: &[ReconfigurationPolicy]) {
        let before = info("cpus:4;ports:[10-20]", "rack:a");
        for policy in [Equal, Additive, Any] {
            let result = check_change(&before, now, policy);
            assert_eq!(result.is_ok(), allowed.contains(&policy), "{policy:?}: {result:?}");
        }
    }

    #[test]
    fn reconfiguration_policies_allow_their_changes() {
        check(&info("cpus:4;ports:[10-20]", "rack:a"), &[Equal, Additive, Any]);
        check(&info("cpus:8;ports:[5-30];mem:10", "rack:a;level:1"), &[Additive, Any]);
        check(&info("cpus:2;ports:[10-20]", "rack:a"), &[Any]);
        check(&info("cpus:4;ports:[11-20]", "rack:a"), &[Any]);
        check(&info("cpus:4;ports:[10-20]", "rack:b"), &[Any]);
        let moved =
            AgentInfo { hostname: "other".to_owned(), ..info("cpus:4;ports:[10-20]", "rack:a") };
        check(&moved, &[]);
        let text = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#;
        let domain = Some(protocol::domain::parse(text).expect("a domain"));
        let placed = AgentInfo { domain, ..info("cpus:4;ports:[10-20]", "rack:a") };
        check(&placed, &[Additive, Any]);
        let moved = check_change(&placed, &info("cpus:4;ports:[10-20]", "rack:a"), Additive);
        assert!(moved.is_err(), "a domain cannot be removed");
    }
}
