//! The protocol between an agent and a proxy: file descriptors, and then lines of JSON. The two can be of different
//! releases, so fields are only added, with defaults.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;

use crate::config::Entry;
use crate::proxy::Listeners;

/// How long either side may take to respond.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
const DESCRIPTORS_MAX: usize = 4;

/// What a proxy was started with. An agent replaces a proxy whose identity it would not choose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    /// Differs for each executable.
    pub(super) build: String,
    pub(super) threads: usize,
    /// The addresses of the [`Listeners`].
    pub(super) addresses: [Option<SocketAddr>; 2],
}

/// A proxy's first line, which follows its listening sockets.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) identity: Identity,
    pub(super) pid: u32,
    pub(super) is_retired: bool,
}

/// An agent's line. The proxy responds with its [`Activity`](crate::report::Activity).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Instruction {
    /// Relative to the earlier instructions of the connection, which starts without entries.
    pub(super) changes: Vec<(String, Option<Arc<Entry>>)>,
    pub(super) retires: bool,
}

/// Sends one byte with descriptors.
pub(super) fn send_descriptors(socket: impl AsFd, all: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !all.is_empty() {
        ancillary.push(SendAncillaryMessage::ScmRights(all));
    }
    sendmsg(socket, &[IoSlice::new(b"\n")], &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives what [`send_descriptors`] sent.
pub(super) fn receive_descriptors(socket: impl AsFd) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    let mut all = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(descriptors) = message {
            all.extend(descriptors);
        }
    }
    Ok(all)
}

pub(super) fn descriptors(listeners: &Listeners) -> impl Iterator<Item = BorrowedFd<'_>> {
    listeners.iter().flatten().map(AsFd::as_fd)
}

/// A connection that carries lines of JSON.
#[derive(Debug)]
pub(super) struct Channel(Lines<BufReader<UnixStream>>);

impl Channel {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(BufReader::new(stream).lines())
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        tokio::time::timeout(TIMEOUT, self.0.get_mut().write_all(&line)).await?
    }

    /// Waits for the next line. Cancel safe.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let line = self.0.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(serde_json::from_str(&line)?)
    }
}
