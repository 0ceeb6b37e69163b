//! The I/O switchboard: relays a program's standard streams to attached clients, and survives agent restarts.
//!
//! ```text
//!  program ◀── input ◀────┬── attached input clients
//!          ── output ──▶──┼─▶ attached output clients (a slow client loses output)
//!                         ├─▶ the owner (lossless, with backpressure)
//!                         └─▶ the sandbox files, except in a session
//! ```
//!
//! The owner is the client that launched a session, or the first that attaches to a container which awaits one.

mod connect;
pub mod frame;
mod peer;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

pub(crate) use self::connect::connect;
use self::frame::Frame;
use self::peer::{CHUNK_BYTES, Peer};
use crate::container::log::Log;
use crate::container::streams::{self, ShimStreams};

/// Maximum number of connections.
const PEERS: usize = 64;
/// Size of the input buffer, beyond which input clients are blocked.
const INPUT_BYTES: usize = 64 << 10;
/// Size of each client's output buffer. If the owner's is full the program blocks; other clients lose output.
const OUTPUT_BUFFER_BYTES: usize = 256 << 10;
/// The default of `fs.pipe-max-size`.
const PIPE_BYTES_MAX: usize = 1 << 20;
/// How long attached clients may take to read the last output of an exited program.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a container waits for its owner.
const OWNER_TIMEOUT: Duration = Duration::from_secs(120);
/// Poll timeout while the last output is flushed.
const FLUSH_POLL_MS: u8 = 100;
/// The terminal's end-of-file character.
const END_OF_TRANSMISSION: u8 = 4;

#[derive(Debug)]
pub struct Switchboard {
    listener: UnixListener,
    owner: Option<Peer>,
    /// Set while the owner is awaited. No output is read meanwhile.
    owner_deadline: Option<Instant>,
    peers: Vec<Peer>,
    /// `None` once the program has closed its input or the input has ended.
    input: Option<File>,
    pending_input: BytesMut,
    is_input_ended: bool,
    /// Whether the last input line is unterminated.
    is_in_line: bool,
    outputs: Vec<Output>,
    has_dropped_output: bool,
    terminal: Option<OwnedFd>,
}

#[derive(Debug)]
struct Output {
    from: File,
    log: Option<Log>,
    wrap: fn(Bytes) -> Frame,
}

impl Switchboard {
    /// Creates a switchboard. `log` receives copies of the standard output and standard error.
    pub fn new(
        streams: ShimStreams,
        listener: UnixListener,
        owner: Option<UnixStream>,
        log: [Option<Log>; 2],
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let [log, error_log] = log;
        let mut outputs = vec![Output { from: streams.output, log, wrap: Frame::Output }];
        let error = streams.error.map(|from| Output { from, log: error_log, wrap: Frame::Error });
        outputs.extend(error);
        Ok(Self {
            listener,
            owner: owner.map(Peer::new).transpose()?,
            owner_deadline: None,
            peers: Vec::new(),
            input: Some(streams.input),
            pending_input: BytesMut::new(),
            is_input_ended: false,
            is_in_line: false,
            outputs,
            has_dropped_output: false,
            terminal: streams.terminal,
        })
    }

    /// Makes the first client that subscribes to the output the owner.
    pub(crate) fn await_owner(&mut self) {
        self.owner_deadline = Some(Instant::now() + OWNER_TIMEOUT);
    }

    pub(crate) fn owner_deadline(&self) -> Option<Instant> {
        self.owner_deadline
    }

    /// Reads the output of an exited program, and returns whether the owner still lacks any of it.
    pub(crate) fn owes_output(&mut self) -> bool {
        while self.owner.is_some() && self.read_outputs() {}
        self.owner_deadline.is_some()
            || self.owner.as_ref().is_some_and(|it| it.pending_bytes() > 0)
    }

    /// Reads what an exited program has left in its pipes, and returns whether the sandbox's files have all its output.
    pub(crate) fn drain(&mut self) -> bool {
        for _ in 0..PIPE_BYTES_MAX / CHUNK_BYTES {
            if !self.read_outputs() {
                break;
            }
        }
        !self.has_dropped_output
    }

    /// Returns whether a process may still write to a pipe that the owner reads.
    pub(crate) fn has_open_pipes(&self) -> bool {
        self.owner.is_some() && self.terminal.is_none() && !self.outputs.is_empty()
    }

    pub(crate) fn disconnect_owner(&mut self) {
        (self.owner, self.owner_deadline) = (None, None);
    }

    /// Closes the program's input.
    pub(crate) fn end_input(&mut self) {
        self.input = None;
    }

    /// Returns the descriptors and events to poll.
    pub(crate) fn interests(&self) -> Vec<PollFd<'_>> {
        let flags_if =
            |flags: PollFlags, condition: bool| if condition { flags } else { PollFlags::empty() };
        let mut all = vec![(self.listener.as_fd(), PollFlags::POLLIN)];
        let has_capacity = self.pending_input.len() < INPUT_BYTES;
        for peer in &self.peers {
            let reads = flags_if(PollFlags::POLLIN, has_capacity);
            all.push((
                peer.as_fd(),
                reads | flags_if(PollFlags::POLLOUT, peer.pending_bytes() > 0),
            ));
        }
        if let Some(owner) = &self.owner {
            all.push((
                owner.as_fd(),
                PollFlags::POLLIN | flags_if(PollFlags::POLLOUT, owner.pending_bytes() > 0),
            ));
        }
        if let Some(input) = &self.input {
            all.push((input.as_fd(), flags_if(PollFlags::POLLOUT, !self.pending_input.is_empty())));
        }
        for output in &self.outputs {
            all.push((output.from.as_fd(), flags_if(PollFlags::POLLIN, self.has_owner_capacity())));
        }
        // A descriptor polled for no events would still report a hangup repeatedly.
        let all = all.into_iter().filter(|(_, flags)| !flags.is_empty());
        all.map(|(descriptor, flags)| PollFd::new(descriptor, flags)).collect()
    }

    pub(crate) fn has_owner_capacity(&self) -> bool {
        self.owner_deadline.is_none()
            && self.owner.as_ref().is_none_or(|owner| owner.pending_bytes() < OUTPUT_BUFFER_BYTES)
    }

    /// Relays all data that is ready without blocking. Returns false once the owner has disconnected or is overdue.
    pub(crate) fn relay(&mut self) -> bool {
        while let Ok((stream, _)) = self.listener.accept() {
            if self.peers.len() == PEERS {
                // Evicts the oldest client, preferring those that do not read, then those that neither watch nor send
                // input.
                let ranks = self.peers.iter().map(|peer| {
                    (peer.pending_bytes() == 0, peer.is_watching || peer.has_sent_input)
                });
                let next = ranks.enumerate().min_by_key(|(_, rank)| *rank);
                self.peers.remove(next.map_or(0, |(index, _)| index));
            }
            self.peers.extend(Peer::new(stream).ok());
        }
        self.receive_frames();
        self.accept_owner();
        self.write_input();
        self.read_outputs();
        self.peers.retain_mut(Peer::send);
        let Some(owner) = &mut self.owner else {
            return self.owner_deadline.take_if(|it| *it <= Instant::now()).is_none();
        };
        // The owner's input arrives on separate connections.
        let is_connected = owner.receive(&mut Vec::new()) && owner.send();
        if !is_connected {
            self.owner = None;
        }
        is_connected
    }

    fn accept_owner(&mut self) {
        if let Some(index) = self.peers.iter().position(|peer| peer.is_watching)
            && self.owner_deadline.take().is_some()
        {
            self.owner.insert(self.peers.remove(index)).enqueue(&Frame::Watch);
        }
    }

    fn receive_frames(&mut self) {
        let mut frames = Vec::new();
        let mut peers = std::mem::take(&mut self.peers);
        peers.retain_mut(|peer| {
            if self.pending_input.len() >= INPUT_BYTES {
                return true;
            }
            let is_connected = peer.receive(&mut frames);
            peer.has_sent_input |= frames.iter().any(|frame| matches!(frame, Frame::Input(_)));
            for frame in frames.drain(..) {
                match frame {
                    Frame::Input(data) if data.is_empty() => self.is_input_ended = true,
                    Frame::Input(data) if !self.is_input_ended => {
                        self.is_in_line =
                            !matches!(data.last(), Some(&(b'\n' | b'\r' | END_OF_TRANSMISSION)));
                        self.pending_input.extend_from_slice(&data);
                    }
                    Frame::Resize(size) => {
                        // Ignored without a terminal.
                        let _ =
                            self.terminal.as_ref().map(|terminal| streams::resize(terminal, size));
                    }
                    Frame::Watch => peer.is_watching = true,
                    Frame::Input(_) | Frame::Output(_) | Frame::Error(_) => {}
                }
            }
            is_connected
        });
        self.peers = peers;
    }

    fn write_input(&mut self) {
        let Some(input) = &mut self.input else {
            self.pending_input.clear();
            return;
        };
        let mut reads = peer::write(input, &mut self.pending_input);
        if reads && self.pending_input.is_empty() && self.is_input_ended {
            // A terminal signals the end of input with a character, which in the middle of a line only ends that line
            // (termios(3)). A pipe is closed.
            let end =
                vec![END_OF_TRANSMISSION; 1 + usize::from(std::mem::take(&mut self.is_in_line))];
            reads = self.terminal.is_some() && input.write(&end).is_ok();
            self.is_input_ended = false;
        }
        if !reads {
            self.input = None;
        }
    }

    /// Reads one chunk of each output, and returns whether there was any.
    fn read_outputs(&mut self) -> bool {
        let mut was_any = false;
        if !self.has_owner_capacity() {
            return was_any;
        }
        let Self { owner, peers, has_dropped_output, .. } = self;
        self.outputs.retain_mut(|output| {
            let mut chunk = [0; CHUNK_BYTES];
            let count = match output.from.read(&mut chunk) {
                Ok(0) => return false,
                Ok(count) => count,
                // A terminal reports its end as an error once its last user has closed it.
                Err(error) => return peer::is_retryable(&error),
            };
            was_any = true;
            let data = &chunk[..count];
            if let Some(log) = &mut output.log {
                log.write(data);
                *has_dropped_output |= log.has_dropped_output();
            }
            let listens =
                |peer: &&mut Peer| peer.is_watching && peer.pending_bytes() < OUTPUT_BUFFER_BYTES;
            let watching = peers.iter_mut().filter(listens);
            let mut recipients = owner.iter_mut().chain(watching).peekable();
            if recipients.peek().is_some() {
                let frame = (output.wrap)(Bytes::copy_from_slice(data));
                recipients.for_each(|peer| peer.enqueue(&frame));
            }
            true
        });
        was_any
    }

    /// Relays the remaining output after all the container's processes have exited.
    pub fn finish(mut self) {
        (self.input, self.terminal) = (None, None);
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        let has_pending = |peer: &Peer| peer.pending_bytes() > 0;
        loop {
            // A stream that another process still has open never ends, and is not waited for.
            let is_all_read = self.has_owner_capacity() && !self.read_outputs();
            self.relay();
            let is_owner_served = !self.owner.as_ref().is_some_and(has_pending);
            let are_others_served =
                !self.peers.iter().any(has_pending) || Instant::now() > deadline;
            if is_all_read && is_owner_served && are_others_served {
                return;
            }
            if is_all_read || !is_owner_served {
                let _ = poll(&mut self.interests(), PollTimeout::from(FLUSH_POLL_MS));
            }
        }
    }
}
