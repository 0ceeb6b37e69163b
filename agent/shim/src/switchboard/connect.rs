//! Connects a program's standard streams to its sandbox files, directly or through a switchboard.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;

use task_logs::api::Stream;

use super::Switchboard;
use crate::container::log::{Log, Rotation, Rotations};
use crate::container::log_driver::{ERROR, Forwarder, INFO};
use crate::container::spec::Spec;
use crate::container::streams::{self, ChildStreams};
use crate::recording;
use crate::runtime_directory::RuntimeDirectory;

/// The default rotation of a container whose owner receives all output, which may be a whole database.
const OWNED_ROTATION: Rotation = Rotation { size_bytes: 1 << 20, kept: 1 };

/// Creates the program's standard streams. `null` is an empty input that is open already.
pub(crate) fn connect(
    spec: &Spec,
    directory: &RuntimeDirectory,
    null: Option<OwnedFd>,
) -> io::Result<(ChildStreams, Option<Switchboard>)> {
    let Some(streams) = spec.streams else {
        return Ok((ChildStreams::to_files(spec, null).map_err(io::Error::other)?, None));
    };
    let (ends, shim_ends) =
        streams::open(spec, streams.terminal, null).map_err(io::Error::other)?;
    let driver = spec.docker.as_ref().and_then(|it| it.log_driver.as_ref());
    let log = |stream: Stream, rotation: Option<Rotation>, severity| {
        let rotation = rotation.or(spec.awaits_owner.then_some(OWNED_ROTATION));
        let forwarder = driver.map(|it| Forwarder::new(it.clone(), severity));
        let owner = spec.user.clone();
        let log = Log::open(&spec.directory, stream.name(), owner, rotation);
        let recorder = recording::recorder(spec, stream);
        log.map(|it| it.forwarded(forwarder).recorded(recorder)).map_err(io::Error::other)
    };
    let Rotations { stdout, stderr } = spec.rotations;
    let (owner, logs) = if streams.is_session {
        (Some(io::stdin().as_fd().try_clone_to_owned()?.into()), [None, None])
    } else {
        (
            None,
            [Some(log(Stream::Stdout, stdout, INFO)?), Some(log(Stream::Stderr, stderr, ERROR)?)],
        )
    };
    // A relative path, because the absolute one may exceed the limit for sockets.
    let listener = UnixListener::bind(directory.streams().file_name().unwrap_or_default())?;
    let mut switchboard = Switchboard::new(shim_ends, listener, owner, logs)?;
    if streams.has_no_input {
        switchboard.end_input();
    }
    if spec.awaits_owner && !streams.is_session {
        switchboard.await_owner();
    }
    Ok((ends, Some(switchboard)))
}
