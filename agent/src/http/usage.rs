//! `/usage`: the history of usage, for the masters. The parameter `selection` is JSON.

use http::StatusCode;
use task_samples::table::Selection;
use tokio::task::block_in_place;

use super::reply::{self, Reply};
use super::request::Query;
use crate::runtime::usage::Recorder;

pub(super) fn history(recorder: Option<&Recorder>, query: &Query) -> Result<Reply, Box<Reply>> {
    let recorder = recorder.ok_or_else(reply::not_found)?;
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
