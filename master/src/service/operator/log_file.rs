//! `LIST_FILES` and `READ_FILE`. The only file that a master exposes is its log.

use std::path::PathBuf;

use protocol::access::Action;
use protocol::files::{self, FileError};
use protocol::v1::master::response::{ListFiles, ReadFile, Type};
use protocol::v1::master::{Call, Response};

use super::OperatorError;
use crate::auth::Permissions;
use crate::service::master::Master;

/// The log's name for clients.
pub(crate) const LOG: &str = "/master/log";

impl From<FileError> for OperatorError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Forbidden(reason) => Self::Forbidden(reason),
            FileError::NotFound => Self::NotFound(String::new()),
            FileError::Directory => Self::Invalid(error.to_string()),
            FileError::Io(_) => Self::Unavailable(error.to_string()),
        }
    }
}

/// Resolves a virtual path to the log file.
pub(crate) fn resolve(master: &Master, path: &str) -> Result<PathBuf, OperatorError> {
    let log = master.config.served_log().filter(|_| path == LOG);
    Ok(log.ok_or(FileError::NotFound)?)
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileError> + Send + 'static,
) -> Result<T, OperatorError> {
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.map_err(|error| FileError::Io(std::io::Error::other(error)));
    Ok(done.and_then(|done| done)?)
}

/// Handles `LIST_FILES`.
pub(crate) async fn list(
    master: &Master,
    permissions: &Permissions,
    call: Call,
) -> Result<Response, OperatorError> {
    permissions.check(Action::AccessMesosLogs, None).map_err(OperatorError::Forbidden)?;
    let path = call.list_files.unwrap_or_default().path;
    let resolved = resolve(master, &path)?;
    let file_infos = blocking(move || files::list(&resolved, &path, files::numbers)).await?;
    let list_files = Some(ListFiles { file_infos });
    Ok(Response { r#type: Some(Type::ListFiles.into()), list_files, ..Response::default() })
}

/// Handles `READ_FILE`.
pub(crate) async fn read(
    master: &Master,
    permissions: &Permissions,
    call: Call,
) -> Result<Response, OperatorError> {
    permissions.check(Action::AccessMesosLogs, None).map_err(OperatorError::Forbidden)?;
    let request = call.read_file.unwrap_or_default();
    let resolved = resolve(master, &request.path)?;
    let part = blocking(move || files::read(&resolved, request.offset, request.length)).await?;
    let read_file = Some(ReadFile { size: part.size, data: part.data });
    Ok(Response { r#type: Some(Type::ReadFile.into()), read_file, ..Response::default() })
}
