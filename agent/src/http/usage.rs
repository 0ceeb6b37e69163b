//! `/usage`: the history of usage, for the masters. The parameter `selection` is JSON.

use http::StatusCode;
use protocol::access::Action;
use task_samples::table::Selection;
use tokio::task::block_in_place;

use super::Api;
use super::access::Caller;
use super::reply::{self, Reply};
use super::request::Query;

/// Authorizes the figures of all containers, since the history does not have their users.
pub(super) fn authorize(caller: &Caller) -> Result<(), Box<Reply>> {
    caller.check(Action::GetEndpoints, Some("/containers"))?;
    let checked = caller.rights()?.check_all(Action::ViewContainers);
    checked.map_err(|denial| Box::new(reply::text(StatusCode::FORBIDDEN, denial)))
}

pub(super) fn history(api: &Api, caller: &Caller, query: &Query) -> Result<Reply, Box<Reply>> {
    authorize(caller)?;
    let recorder = api.usage.as_ref().ok_or_else(reply::not_found)?;
    let selection: Selection = serde_json::from_str(query.get("selection").unwrap_or("{}"))
        .map_err(|error| reply::bad_request(format!("invalid parameter 'selection': {error}")))?;
    let read = || std::io::Result::Ok(serde_json::to_vec(&recorder.read(&selection)?)?);
    Ok(match block_in_place(read) {
        Ok(body) => reply::message(protocol::media::ContentType::Json, body),
        Err(error) => reply::text(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot read the samples: {error}"),
        ),
    })
}
