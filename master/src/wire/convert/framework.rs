//! Converts `FrameworkInfo`.

use std::collections::BTreeMap;

use platform_state::namespaces::principal_of;
use prost::Message;
use protocol::v1::offer_filters::ResourceQuantities;
use protocol::v1::{FrameworkInfo, Label, OfferFilters, value};
use statemachine::framework::{Description, Framework, Tenant};
use statemachine::quota::Amounts;
use statemachine::resources::Scalar;
use statemachine::{Capabilities, Role, framework_capability};

use super::decode_own;

/// The failover timeout of a namespace's framework that sets none: one week, so that its tasks outlast a broken scheduler.
const TENANT_FAILOVER_TIMEOUT_MS: u64 = 7 * 86_400_000;

/// Converts a validated `FrameworkInfo`.
pub(crate) fn read(info: &FrameworkInfo) -> Description {
    let capabilities = info
        .capabilities
        .iter()
        .map(|capability| capability.r#type.unwrap_or(0))
        .filter(|number| *number != framework_capability::EVACUATES_TASKS)
        .fold(Capabilities::default(), Capabilities::with);
    let payload = FrameworkInfo {
        id: None,
        principal: None,
        checkpoint: None,
        user: String::new(),
        ..info.clone()
    };
    let is_tenant = reported_tenant(info).is_some();
    let default_timeout_ms = if is_tenant { TENANT_FAILOVER_TIMEOUT_MS } else { 0 };
    Description {
        principal: info.principal.as_deref().map(Into::into),
        user: info.user.as_str().into(),
        roles: roles(info, capabilities).into(),
        capabilities,
        checkpoint: info.checkpoint(),
        minimums: minimums(info),
        failover_timeout_ms: info.failover_timeout.map_or(default_timeout_ms, milliseconds),
        tenant: None,
        name: is_tenant.then(|| info.name.as_str().into()),
        payload: payload.encode_to_vec().into(),
    }
}

/// The label that names a framework's namespace. Agents store it, so the namespace survives the loss of the journal.
const TENANT_LABEL: &str = "mesolith.tenant";

/// Labels a framework with its namespace.
pub(crate) fn set_tenant(info: &mut FrameworkInfo, tenant: &Tenant) {
    let labels = &mut info.labels.get_or_insert_default().labels;
    labels.retain(|label| label.key != TENANT_LABEL);
    labels.push(Label { key: TENANT_LABEL.into(), value: Some(tenant.owner().to_string()) });
}

/// Returns the namespace of a framework that an agent reports. No other framework can have a namespace's principal.
pub(crate) fn reported_tenant(info: &FrameworkInfo) -> Option<Tenant> {
    let label = info.labels.as_ref()?.labels.iter().find(|label| label.key == TENANT_LABEL)?;
    Tenant::of_owner(label.value())
        .filter(|tenant| info.principal() == principal_of(&tenant.namespace))
}

/// Returns `roles` for a `MULTI_ROLE` framework, and the single `role` otherwise.
fn roles(info: &FrameworkInfo, capabilities: Capabilities) -> Vec<Role> {
    if capabilities.has(framework_capability::MULTI_ROLE) {
        return info.roles.iter().map(|role| role.as_str().into()).collect();
    }
    #[expect(deprecated, reason = "legacy frameworks have only this field")]
    let role = info.role.as_deref().unwrap_or("*");
    vec![role.into()]
}

/// Returns the minimum offer sizes of the roles that have an offer filter.
fn minimums(info: &FrameworkInfo) -> BTreeMap<Role, Vec<Amounts>> {
    let amounts = |quantities: &ResourceQuantities| {
        let amount = |(name, it): (&String, &value::Scalar)| {
            (name.as_str().into(), Scalar::from_f64(it.value))
        };
        quantities.quantities.iter().map(amount).collect()
    };
    let minimum = |(role, filters): (&String, &OfferFilters)| {
        let minimum = filters.min_allocatable_resources.as_ref()?;
        Some((role.as_str().into(), minimum.quantities.iter().map(amounts).collect()))
    };
    info.offer_filters.iter().filter_map(minimum).collect()
}

fn milliseconds(seconds: f64) -> u64 {
    // As in Mesos, a negative timeout is valid and means zero.
    (seconds * 1000.0).round() as u64
}

/// Returns the framework's `FrameworkInfo`, with its id.
pub(crate) fn write(framework: &Framework) -> FrameworkInfo {
    let description = &framework.description;
    FrameworkInfo {
        id: Some((*framework.wire_id).into()),
        user: description.user.to_string(),
        principal: description.principal.as_ref().map(ToString::to_string),
        checkpoint: Some(description.checkpoint),
        ..decode_own(&description.payload)
    }
}

/// Fields appended to the stored `FrameworkInfo`.
#[derive(Message)]
struct Extension {
    #[prost(string, optional, tag = 10000)]
    pid: Option<String>,
}

/// Stores the address of a v0 scheduler with its framework.
pub(crate) fn set_pid(description: &mut Description, pid: String) {
    let extension = Extension { pid: Some(pid) }.encode_to_vec();
    description.payload = [&description.payload[..], &extension].concat().into();
}

/// Returns the address of the framework's latest scheduler, if that used v0.
pub(crate) fn pid(description: &Description) -> Option<String> {
    Extension::decode(&*description.payload).ok()?.pid
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::json;

    fn check(text: &str, roles: &[&str], failover_timeout_ms: u64) {
        let info: FrameworkInfo = json::from_slice(text.as_bytes()).expect("an info");
        let description = read(&info);
        let found: Vec<_> = description.roles.iter().map(|role| &**role).collect();
        assert_eq!(
            (found.as_slice(), description.failover_timeout_ms),
            (roles, failover_timeout_ms)
        );
    }

    #[test]
    fn a_framework_of_a_namespace_has_a_name_and_outlasts_its_scheduler() {
        let mut info = FrameworkInfo { name: "dask".into(), ..FrameworkInfo::default() };
        set_tenant(
            &mut info,
            &Tenant { namespace: "shop".into(), created_at: statemachine::Time(1) },
        );
        assert_eq!((read(&info).name, read(&info).failover_timeout_ms), (None, 0));
        info.principal = Some(principal_of("shop"));
        assert_eq!(
            (read(&info).name, read(&info).failover_timeout_ms),
            (Some("dask".into()), 604_800_000)
        );
        info.failover_timeout = Some(0.0);
        assert_eq!(read(&info).failover_timeout_ms, 0);
    }

    #[test]
    fn roles_and_failover_timeouts_are_converted() {
        check(r#"{"user":"u","name":"n"}"#, &["*"], 0);
        check(r#"{"user":"u","name":"n","role":"a","failover_timeout":1.5}"#, &["a"], 1500);
        check(
            r#"{"user":"u","name":"n","roles":["a","b"],"capabilities":[{"type":"MULTI_ROLE"}],
                "failover_timeout":-1}"#,
            &["a", "b"],
            0,
        );
    }
}
