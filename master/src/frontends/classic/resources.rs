//! `/reserve`, `/unreserve`, `/create-volumes` and `/destroy-volumes`.

use http::request::Parts;
use http::{Method, Response};
use protocol::v1::Resource;
use statemachine::operation::Request;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::route::{Endpoint, parameter};
use crate::frontends::http::{change, outcome};
use crate::service::master::Master;
use crate::service::operator::resources;
use crate::wire::convert::operation;

/// Handles a form with `slaveId=ID` and `resources=JSON` or `volumes=JSON`.
pub(crate) async fn handle(
    master: &Master,
    endpoint: Endpoint,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    let change = change::read(master, parts, body)?;
    if parts.method != Method::POST {
        return Err(ApiError::MethodNotAllowed("POST", parts.method.to_string()));
    }
    let form = std::str::from_utf8(body).unwrap_or_default();
    let part = |name: &str| {
        parameter(form, name).ok_or_else(|| {
            ApiError::BadRequest(format!("Missing '{name}' query parameter in the request body"))
        })
    };
    let agent = part("slaveId")?;
    let request = match endpoint {
        Endpoint::Reserve => Request::Reserve(operation::given(&list(&part("resources")?)?, None)),
        Endpoint::Unreserve => {
            Request::Unreserve(operation::given(&list(&part("resources")?)?, None))
        }
        Endpoint::CreateVolumes => {
            Request::Create(operation::given(&list(&part("volumes")?)?, None))
        }
        _ => Request::Destroy(operation::given(&list(&part("volumes")?)?, None)),
    };
    let wait = outcome::wait_time(&parts.headers)?.unwrap_or_default();
    let operation = resources::apply(master, &change, &agent, request).await?;
    Ok(outcome::accepted(master, operation, wait).await)
}

fn list(text: &str) -> Result<Vec<Resource>, ApiError> {
    protocol::json::list_from_slice(text.as_bytes()).map_err(|error| {
        let cause = protocol::json::explain::<Resource>(text.as_bytes(), &error);
        ApiError::BadRequest(format!("Error in parsing resources: {cause}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_volume_mode_is_rejected_with_the_allowed_values() {
        let text = r#"[{"name":"disk","type":"SCALAR","disk":{"volume":{"container_path":"d","mode":"rw"}}}]"#;
        let Err(ApiError::BadRequest(message)) = list(text) else { panic!("not a bad request") };
        assert!(message.ends_with("expected one of RW, RO"), "{message}");
    }
}
