//! `GET_WEIGHTS` and `UPDATE_WEIGHTS`.

use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::access::Action;
use protocol::role;
use protocol::v1::WeightInfo;
use statemachine::cluster::Weigh;
use statemachine::{Role, State};

use crate::auth::Rights;
use crate::frontends::http::body::{ApiError, Body, json, status};
use crate::frontends::http::change::Change;
use crate::frontends::http::{caller, read};
use crate::service::master::Master;

/// The weights that operators have set, of roles that may be viewed.
pub(crate) fn list(state: &State, rights: &Rights) -> Vec<WeightInfo> {
    let write = |(role, weight): (&Role, &u64)| WeightInfo {
        weight: *weight as f64 / 1000.0,
        role: Some(role.to_string()),
    };
    let weights = state.weights.iter();
    weights.filter(|(role, _)| rights.may(Action::ViewRoles, Some(role))).map(write).collect()
}

/// Sets weights.
pub(crate) async fn update(
    master: &Master,
    change: &Change,
    infos: &[WeightInfo],
) -> Result<Response<Body>, ApiError> {
    let command = command(infos).map_err(ApiError::BadRequest)?;
    for (role, _) in &command.weights {
        change.check(Action::UpdateWeights, Some(role))?;
    }
    change.ask(master, command).await??;
    Ok(status(StatusCode::OK))
}

/// What is asked for, or what is wrong with it.
pub(crate) fn command(infos: &[WeightInfo]) -> Result<Weigh, String> {
    Ok(Weigh { weights: infos.iter().map(read_info).collect::<Result<_, _>>()? })
}

/// `GET /weights` and `PUT /weights`: arrays of the same objects.
pub(crate) async fn answer(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    match parts.method {
        Method::GET => {
            let seen = read::seen(master, parts).await?;
            let shown = list(seen.state(), &caller::rights(master, parts));
            let written: Vec<_> = shown.iter().map(protocol::json::to_vec).collect();
            let array = [b"[".as_slice(), &written.join(b",".as_slice()), b"]"].concat();
            Ok(seen.mark(json(array)))
        }
        Method::PUT => {
            let change = Change::read(master, parts, body)?;
            let infos: Vec<WeightInfo> =
                protocol::json::list_from_slice(body).map_err(|error| {
                    ApiError::BadRequest(format!("Failed to parse the weights: {error}"))
                })?;
            update(master, &change, &infos).await
        }
        _ => Err(ApiError::MethodNotAllowed("GET, PUT", parts.method.to_string())),
    }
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
    // what rounds to nothing counts as the least there is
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

    /// semantics 189
    #[test]
    fn weights_are_above_nothing() {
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
