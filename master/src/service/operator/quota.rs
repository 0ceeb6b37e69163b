//! `GET_QUOTA`, `UPDATE_QUOTA`, and the deprecated `SET_QUOTA` and `REMOVE_QUOTA`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::access::Action;
use protocol::v1::master::Call;
use protocol::v1::master::call::{Type, UpdateQuota};
use protocol::v1::quota::{QuotaConfig, QuotaInfo, QuotaRequest, QuotaStatus};
use protocol::v1::{Resource, value};
use protocol::{resource, role};
use statemachine::quota::{Amounts, Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::{Rejection, Role, State};

use super::{Change, OperatorError};
use crate::auth::Permissions;
use crate::service::master::Master;

/// Maximum amount of a resource that is not measured in MB.
const AMOUNT_MAX: f64 = 1e12;

/// Returns the configured quotas. `infos` repeats the guarantees for older clients.
pub(crate) fn status_of(state: &State, permissions: &Permissions) -> QuotaStatus {
    let quotas = || {
        let all = state.quotas.iter();
        all.filter(|(role, _)| permissions.may(Action::GetQuotas, Some(role)))
    };
    let guarantees = |quota: &Quota| quota.guarantees.iter().map(write_resource).collect();
    let infos = quotas().map(|(role, quota)| QuotaInfo {
        role: Some(role.to_string()),
        principal: None,
        guarantee: guarantees(quota),
    });
    let configs = quotas().map(|(role, quota)| QuotaConfig {
        role: role.to_string(),
        guarantees: write_amounts(&quota.guarantees),
        limits: write_amounts(&quota.limits),
    });
    QuotaStatus { infos: infos.collect(), configs: configs.collect() }
}

/// Executes a call that changes quotas.
pub(crate) async fn execute(
    master: &Master,
    change: &Change,
    call: Call,
) -> Result<(), OperatorError> {
    if call.r#type == Some(Type::SetQuota as i32) {
        return set(master, change, &call.set_quota.unwrap_or_default().quota_request).await;
    }
    if call.r#type == Some(Type::RemoveQuota as i32) {
        return remove(master, change, &call.remove_quota.unwrap_or_default().role).await;
    }
    let command =
        command(&call.update_quota.unwrap_or_default()).map_err(OperatorError::Invalid)?;
    match submit(master, change, command).await? {
        Err(Rejection::Conflict(text)) => Err(OperatorError::Invalid(text.to_string())),
        result => result.map_err(OperatorError::from),
    }
}

/// Validates an `UPDATE_QUOTA` and converts it to its command.
pub(crate) fn command(update: &UpdateQuota) -> Result<SetQuotas, String> {
    let quotas: Vec<(Role, Quota)> =
        update.quota_configs.iter().map(read_config).collect::<Result<_, _>>()?;
    let mut roles = BTreeSet::new();
    if let Some((role, _)) = quotas.iter().find(|(role, _)| !roles.insert(role)) {
        return Err(format!("UPDATE_QUOTA names role '{role}' twice"));
    }
    Ok(SetQuotas { quotas, force: update.force.unwrap_or(false), before: Before::Any })
}

async fn submit(
    master: &Master,
    change: &Change,
    command: SetQuotas,
) -> Result<Result<(), Rejection>, OperatorError> {
    for (role, _) in &command.quotas {
        change.check(Action::UpdateQuotas, Some(role))?;
    }
    Ok(change.submit(master, command).await?.map(|_| ()))
}

/// Sets a quota whose limits equal its guarantees.
pub(crate) async fn set(
    master: &Master,
    change: &Change,
    request: &QuotaRequest,
) -> Result<(), OperatorError> {
    let quota = read_request(request).map_err(OperatorError::Invalid)?;
    let force = request.force.unwrap_or(false);
    submit(master, change, SetQuotas { quotas: vec![quota], force, before: Before::None })
        .await??;
    Ok(())
}

pub(crate) async fn remove(
    master: &Master,
    change: &Change,
    role: &str,
) -> Result<(), OperatorError> {
    let role = read_role(role).map_err(OperatorError::Invalid)?;
    let quotas = vec![(role, Quota::default())];
    submit(master, change, SetQuotas { quotas, force: true, before: Before::Some }).await??;
    Ok(())
}

fn write_amounts(amounts: &Amounts) -> BTreeMap<String, value::Scalar> {
    let write = |(name, amount): (&Name, &Scalar)| {
        (name.to_string(), value::Scalar { value: amount.to_f64() })
    };
    amounts.iter().map(write).collect()
}

fn write_resource((name, amount): (&Name, &Scalar)) -> Resource {
    Resource {
        name: name.to_string(),
        r#type: value::Type::Scalar as i32,
        scalar: Some(value::Scalar { value: amount.to_f64() }),
        ..Resource::default()
    }
}

fn read_config(config: &QuotaConfig) -> Result<(Role, Quota), String> {
    let role = read_role(&config.role)?;
    let invalid = |invalid: String| format!("Invalid QuotaConfig for role '{role}': {invalid}");
    let read = |amounts: &BTreeMap<String, value::Scalar>| -> Result<Amounts, String> {
        amounts.iter().map(|(name, amount)| read_amount(name, amount.value)).collect()
    };
    let mut guarantees = read(&config.guarantees).map_err(invalid)?;
    guarantees.retain(|_, amount| *amount > Scalar(0));
    let limits = read(&config.limits).map_err(invalid)?;
    Ok((role, Quota { guarantees, limits }))
}

fn read_request(request: &QuotaRequest) -> Result<(Role, Quota), String> {
    let role = read_role(request.role())?;
    let mut guarantees = Amounts::new();
    for resource in &request.guarantee {
        let name = &resource.name;
        let invalid =
            |problem: &str| format!("Invalid guarantee of {name} for role '{role}': {problem}");
        let mut resource = resource.clone();
        resource::upgrade(&mut resource);
        let is_plain = resource.reservations.is_empty()
            && resource.allocation_info.is_none()
            && resource.disk.is_none()
            && resource.revocable.is_none()
            && resource.shared.is_none();
        let scalar = resource.scalar.as_ref().filter(|_| is_plain);
        let scalar =
            scalar.ok_or_else(|| invalid("only plain scalar resources can be guaranteed"))?;
        let (name, amount) =
            read_amount(name, scalar.value).map_err(|problem| invalid(&problem))?;
        if guarantees.insert(name, amount).is_some() {
            return Err(invalid("duplicate resource name"));
        }
    }
    if guarantees.is_empty() {
        return Err(format!("A quota request for role '{role}' requires at least one guarantee"));
    }
    let limits = guarantees.clone();
    guarantees.retain(|_, amount| *amount > Scalar(0));
    Ok((role, Quota { guarantees, limits }))
}

fn read_role(name: &str) -> Result<Role, String> {
    let name = name.trim();
    role::validate(name).map_err(|error| format!("Invalid role '{name}': {error}"))?;
    if name == role::DEFAULT {
        return Err(format!("Invalid role '{name}': the default role has no quota"));
    }
    Ok(name.into())
}

/// Validates one quota amount.
fn read_amount(name: &str, value: f64) -> Result<(Name, Scalar), String> {
    let name = Name::from(name);
    let max = match name {
        Name::Mem | Name::Disk => Scalar::MAX.to_f64(),
        Name::Ports => {
            return Err("quota applies only to scalar resources, not to ports".to_owned());
        }
        Name::Cpus | Name::Gpus | Name::Other(_) => AMOUNT_MAX,
    };
    if name.as_str().is_empty() {
        return Err("empty resource name".to_owned());
    }
    if !(0.0..=max).contains(&value) {
        return Err(format!("{name}:{value} must be between 0 and {max}"));
    }
    Ok((name, Scalar::from_f64(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(role: &str, limits: &[(&str, f64)], expected: Option<&[(&str, i64)]>) {
        let scalar =
            |(name, value): &(&str, f64)| ((*name).to_owned(), value::Scalar { value: *value });
        let limits: BTreeMap<_, _> = limits.iter().map(scalar).collect();
        let config = QuotaConfig { role: role.to_owned(), limits, ..QuotaConfig::default() };
        let amount = |(name, thousandths): &(&str, i64)| (Name::from(*name), Scalar(*thousandths));
        let expected = expected.map(|limits| limits.iter().map(amount).collect::<Amounts>());
        let found = read_config(&config);
        assert_eq!(found.clone().ok().map(|(_, quota)| quota.limits), expected, "{found:?}");
    }

    #[test]
    fn a_guarantee_must_be_unreserved_and_unallocated() {
        let check = |more: &str, is_valid: bool| {
            let cpus = format!(r#"{{"name":"cpus","type":"SCALAR","scalar":{{"value":1}}{more}}}"#);
            let request = format!(r#"{{"role":"a","guarantee":[{cpus}]}}"#);
            let request = protocol::json::from_slice(request.as_bytes()).expect("a request");
            let found = read_request(&request);
            assert_eq!(found.is_ok(), is_valid, "{more}: {found:?}");
        };
        check("", true);
        check(r#","role":"*""#, true);
        check(r#","role":"x""#, false);
        check(r#","role":"a""#, false);
        check(r#","reservations":[{"type":"STATIC","role":"a"}]"#, false);
        check(r#","allocation_info":{"role":"a"}"#, false);
    }

    #[test]
    fn quotas_have_bounds() {
        check("a", &[("cpus", 1.5), ("mem", 0.0)], Some(&[("cpus", 1500), ("mem", 0)]));
        check(" a/b ", &[("disk", 1_099_511_627_776.0)], Some(&[("disk", 1_099_511_627_776_000)]));
        check("a", &[("disk", 1_099_511_627_777.0)], None);
        check("a", &[("cpus", -1.0)], None);
        check("a", &[("cpus", f64::NAN)], None);
        check("a", &[("gpus", 1e13)], None);
        check("a", &[("", 1.0)], None);
        check("a", &[("ports", 3.0)], None);
        check("*", &[("cpus", 1.0)], None);
        check("", &[("cpus", 1.0)], None);
    }
}
