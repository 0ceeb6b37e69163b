//! `GET_WEIGHTS` and `UPDATE_WEIGHTS`.

use protocol::access::Action;
use protocol::role;
use protocol::v1::WeightInfo;
use statemachine::cluster::Weigh;
use statemachine::{Role, State};

use super::{Change, OperatorError};
use crate::auth::Permissions;
use crate::service::master::Master;

/// Returns the configured weights of the roles that the principal may view.
pub(crate) fn list(state: &State, permissions: &Permissions) -> Vec<WeightInfo> {
    let write = |(role, weight): (&Role, &u64)| WeightInfo {
        weight: *weight as f64 / 1000.0,
        role: Some(role.to_string()),
    };
    let weights = state.weights.iter();
    weights.filter(|(role, _)| permissions.may(Action::ViewRoles, Some(role))).map(write).collect()
}

/// Sets weights.
pub(crate) async fn update(
    master: &Master,
    change: &Change,
    infos: &[WeightInfo],
) -> Result<(), OperatorError> {
    let command = command(infos).map_err(OperatorError::Invalid)?;
    for (role, _) in &command.weights {
        change.check(Action::UpdateWeights, Some(role))?;
    }
    change.submit(master, command).await??;
    Ok(())
}

/// Validates weights and converts them to a command.
pub(crate) fn command(infos: &[WeightInfo]) -> Result<Weigh, String> {
    Ok(Weigh { weights: infos.iter().map(read_info).collect::<Result<_, _>>()? })
}

fn read_info(info: &WeightInfo) -> Result<(Role, u64), String> {
    let name = info.role().trim();
    role::validate(name).map_err(|error| format!("Invalid role '{name}': {error}"))?;
    let thousandths = (info.weight * 1000.0).round();
    if !(info.weight > 0.0 && thousandths.is_finite()) {
        return Err(format!(
            "Invalid weight '{}' of role '{name}': it must be a number above 0",
            info.weight
        ));
    }
    // A weight that rounds to zero becomes the minimum.
    Ok((name.into(), (thousandths as u64).max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(role: &str, weight: f64, expected: Option<(&str, u64)>) {
        let info = WeightInfo { weight, role: Some(role.to_owned()) };
        let expected = expected.map(|(role, weight)| (Role::from(role), weight));
        assert_eq!(read_info(&info).ok(), expected, "{role} {weight}");
    }

    #[test]
    fn weights_must_be_positive() {
        check(" a/b ", 2.5, Some(("a/b", 2500)));
        check("a", 0.0001, Some(("a", 1)));
        check("a", 0.0, None);
        check("a", -1.0, None);
        check("a", f64::NAN, None);
        check("a", f64::INFINITY, None);
        check("a/../b", 1.0, None);
        check("", 1.0, None);
    }
}
