//! Rejects misspelled keys in requests that replace a whole setting, where an ignored key would erase it.

use protocol::json::{self, Ignored, JsonMessage};

use super::body::ApiError;

/// Fails if a JSON body has an unknown key that closely resembles a field that it lacks. Other unknown keys stay ignored.
pub(crate) fn reject<M: JsonMessage>(body: &[u8]) -> Result<(), ApiError> {
    let misspelled = json::ignored::<M>(body).into_iter().find(Ignored::is_misspelled_key);
    misspelled.map_or(Ok(()), |key| Err(ApiError::BadRequest(format!("Invalid request: {key}"))))
}
