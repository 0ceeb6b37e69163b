//! Decides whether an agent may resume from its checkpoint after its configuration has changed.

use agent_config::Flags;
use agent_core::state::State;
use protocol::v1::resource::reservation_info::Type;
use protocol::v1::value::{Ranges, Scalar, Set};
use protocol::v1::{AgentInfo, Attribute, Resource};

use super::RunError;
use super::recovery::boot_id;
use crate::runtime::info::{InfoError, check_change};
use crate::runtime::sizes::{Commitments, Sizes};

/// Returns whether the host has rebooted since the agent last ran.
pub(super) fn has_rebooted(config: &Flags, state: &State) -> Result<bool, RunError> {
    let kernel_boot = state.boot_id.split('/').next().unwrap_or_default();
    Ok(!boot_id(&config.runtime_dir())?.starts_with(kernel_boot))
}

/// Applies `--reconfiguration-policy`. It protects running tasks, so every change is allowed after a reboot.
///
/// It first adjusts the detected sizes in `now`, because a host that shrinks has not been reconfigured.
pub(super) fn check(config: &Flags, state: &State, now: &mut AgentInfo) -> Result<(), RunError> {
    let registered = state.taken.as_ref().or(state.info.as_ref());
    // An id imported from Mesos has no cluster until a master accepts the configuration.
    let has_cluster = state.identity.as_ref().is_some_and(|it| !it.cluster_id.is_empty());
    let Some(before) = registered.filter(|_| has_cluster) else { return Ok(()) };
    let mut before = before.0.clone();
    let reserved: Vec<_> =
        state.total.iter().map(|it| it.0.clone()).filter(is_checkpointed).collect();
    let has_containers = !state.containers().is_empty() && !has_rebooted(config, state)?;
    let commitments = Commitments { has_containers, reserved: &reserved };
    Sizes::new(config).settle(&mut before.resources, &mut now.resources, commitments);
    let (before, now) = (&before, &*now);
    let Err(source) = check_change(before, now, config.reconfiguration_policy) else {
        return Ok(());
    };
    let with_new_attributes = AgentInfo { attributes: now.attributes.clone(), ..before.clone() };
    let source = match config.allow_attribute_changes {
        Some(true) => check_change(&with_new_attributes, now, config.reconfiguration_policy).err(),
        _ => Some(source),
    };
    let (before, after) = (describe(before), describe(now));
    let changes =
        format!("was: {}; now: {}", difference(&before, &after), difference(&after, &before));
    // An earlier start accepted the change, but ended before it registered.
    let was_accepted = state.info.as_deref() == Some(now);
    let is_exempt = was_accepted || has_rebooted(config, state)?;
    let Some(source) = source.filter(|_| !is_exempt) else {
        tracing::warn!("registering with a changed configuration ({changes})");
        return Ok(());
    };
    Err(match source {
        InfoError::Changed { .. } => RunError::Reconfigured { cause: source, changes },
        other => other.into(),
    })
}

/// Returns whether a resource is dynamically reserved, or a volume.
fn is_checkpointed(resource: &Resource) -> bool {
    let is_dynamic = resource.reservations.iter().any(|it| it.r#type() == Type::Dynamic);
    is_dynamic
        || resource.reservation.is_some()
        || resource.disk.as_ref().is_some_and(|it| it.persistence.is_some())
}

fn difference(all: &[String], excluded: &[String]) -> String {
    let rest: Vec<_> = all.iter().filter(|it| !excluded.contains(it)).cloned().collect();
    if rest.is_empty() { "unset".to_owned() } else { rest.join(" ") }
}

fn describe(info: &AgentInfo) -> Vec<String> {
    let resource = |it: &Resource| {
        let role = it.reservations.last().map_or_default(|it| format!("({})", it.role()));
        format!(
            "{}{role}:{}",
            it.name,
            value(it.scalar.as_ref(), it.ranges.as_ref(), it.set.as_ref())
        )
    };
    let attribute = |it: &Attribute| match &it.text {
        Some(text) => format!("{}:{}", it.name, text.value),
        None => format!("{}:{}", it.name, value(it.scalar.as_ref(), it.ranges.as_ref(), None)),
    };
    let domain = info.domain.as_ref().and_then(|domain| domain.fault_domain.as_ref());
    let mut parts = vec![format!("hostname={}", info.hostname), format!("port={}", info.port())];
    parts.extend(domain.map(|it| format!("domain={}/{}", it.region.name, it.zone.name)));
    parts.extend(info.resources.iter().map(resource).chain(info.attributes.iter().map(attribute)));
    parts
}

fn value(scalar: Option<&Scalar>, ranges: Option<&Ranges>, set: Option<&Set>) -> String {
    let scalar = scalar.map(|scalar| scalar.value.to_string());
    scalar.or(ranges.map(Ranges::to_string)).or(set.map(Set::to_string)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use agent_core::state::Identity;
    use agent_core::state::wire::Wire;

    use super::*;
    use crate::testing::parse;

    fn info(hostname: &str, attributes: &str, cpus: f64) -> AgentInfo {
        AgentInfo {
            hostname: hostname.to_owned(),
            attributes: protocol::attribute::parse(attributes).expect("attributes"),
            resources: vec![Resource::scalar("cpus", cpus)],
            ..AgentInfo::default()
        }
    }

    /// Returns the state of an agent that registered during this boot.
    fn registered(info: AgentInfo) -> State {
        let identity = Some(Identity { cluster_id: "c".to_owned(), agent_id: "a".to_owned() });
        let boot_id = boot_id("/".as_ref()).expect("a boot id");
        State { identity, boot_id, taken: Some(Wire(info)), ..State::default() }
    }

    #[test]
    fn allowing_attribute_changes_allows_no_other_change() {
        let flags = parse("--master a:1 --work_dir /w --resources cpus:4");
        let mut config = flags.expect("valid flags");
        let state = registered(info("h", "rack:a", 4.0));
        check(&config, &state, &mut info("h", "rack:b", 4.0)).expect_err("not allowed");
        config.allow_attribute_changes = Some(true);
        check(&config, &state, &mut info("h", "rack:b", 4.0)).expect("allowed");
        let error = check(&config, &state, &mut info("h", "rack:b", 2.0)).expect_err("fewer CPUs");
        assert!(error.to_string().contains("resources changed"), "{error}");
    }
}
