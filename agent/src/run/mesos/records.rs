//! Decodes Mesos's checkpoint files. A record is a native-endian 32-bit length and a v0 protobuf
//! message, which is wire-compatible with its v1 counterpart.

use std::fmt::Display;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use prost::Message;
use protocol::v1::{AgentInfo, Resource};
use protocol::{id, resource};

/// Mesos's `ResourceState`, without its operations.
#[derive(Message)]
struct ResourceState {
    #[prost(message, repeated, tag = "2")]
    resources: Vec<Resource>,
}

/// Reads the `SlaveInfo` of the latest agent id.
pub(super) fn agent_info(meta: &Path) -> io::Result<Option<AgentInfo>> {
    let latest = meta.join("slaves/latest");
    // The link is absolute, so it dangles if the work directory was moved.
    let directory = match fs::read_link(&latest) {
        Ok(target) => latest.with_file_name(target.file_name().unwrap_or_default()),
        Err(_) => latest,
    };
    let path = directory.join("slave.info");
    let Some(info) = read_one::<AgentInfo>(&path)? else { return Ok(None) };
    id::validate(info.id.as_ref().map_or("", |id| &id.value)).map_err(|it| invalid(&path, it))?;
    Ok(Some(info))
}

/// Reads the committed resources, and the target of an interrupted change.
pub(super) fn resources(directory: &Path) -> io::Result<(Vec<Resource>, Option<Vec<Resource>>)> {
    let current = |name: &str| {
        read_one::<ResourceState>(&directory.join(name)).map(|it| it.map(|state| state.resources))
    };
    let mut target = current("resources_and_operations.target")?;
    let mut committed = if let Some(committed) = current("resources_and_operations.state")? {
        committed
    } else {
        target = target.or(read(&directory.join("resources.target"))?);
        read(&directory.join("resources.info"))?.unwrap_or_default()
    };
    for each in committed.iter_mut().chain(target.iter_mut().flatten()) {
        resource::upgrade(each);
        resource::validate(each).map_err(|error| invalid(directory, error))?;
    }
    Ok((committed, target))
}

fn read_one<M: Message + Default>(path: &Path) -> io::Result<Option<M>> {
    let last = |mut all: Vec<M>| all.pop().ok_or_else(|| invalid(path, "the file is empty"));
    read(path)?.map(last).transpose()
}

/// Reads all records of a file, or `None` if it does not exist.
fn read<M: Message + Default>(path: &Path) -> io::Result<Option<Vec<M>>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        result => result.map_err(|error| invalid(path, error))?,
    };
    let (mut rest, mut messages) = (bytes.as_slice(), Vec::new());
    while !rest.is_empty() {
        let (record, after) = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_ne_bytes(*length) as usize))
            .ok_or_else(|| invalid(path, "a record is truncated"))?;
        messages.push(M::decode(record).map_err(|error| invalid(path, error))?);
        rest = after;
    }
    Ok(Some(messages))
}

fn invalid(path: &Path, cause: impl Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("cannot read {}: {cause}", path.display()))
}
