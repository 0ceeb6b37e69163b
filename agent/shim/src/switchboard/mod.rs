//! The I/O switchboard: relays a program's standard streams to attached clients, and survives agent restarts.
//!
//! ```text
//!  program ◀── input ◀────┬── attached input clients
//!          ── output ──▶──┼─▶ attached output clients (a slow client loses output)
//!                         ├─▶ the session's owner (lossless, with backpressure)
//!                         └─▶ the sandbox files, except in a session
//! ```

pub mod frame;
mod peer;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use self::frame::Frame;
use self::peer::{PIECE_BYTES, Peer};
use crate::container::log::Log;
use crate::container::streams::{self, ShimStreams};

/// Connections at the same time.
const PEERS: usize = 64;
/// Input that waits for the program before those who type have to wait.
const INPUT_BYTES: usize = 64 << 10;
/// Output that waits for one who reads: the program waits for the owner then, and any other misses the next.
const OWED_BYTES: usize = 256 << 10;
/// How long those who watch may take to hear the last of a program that has ended.
const FAREWELL_LIMIT: Duration = Duration::from_secs(1);
/// Longest pause between two looks at a program that has ended.
const LAST_LOOK_MS: u8 = 100;
/// What ends the input of those who read a terminal.
const END_OF_TRANSMISSION: u8 = 4;

#[derive(Debug)]
pub struct Switchboard {
    listener: UnixListener,
    owner: Option<Peer>,
    peers: Vec<Peer>,
    /// Unset once the program reads no more, or there is no more to read.
    input: Option<File>,
    typed: BytesMut,
    is_all_typed: bool,
    /// Whether the last line that was typed has no end yet.
    is_in_line: bool,
    outputs: Vec<Output>,
    terminal: Option<OwnedFd>,
}

#[derive(Debug)]
struct Output {
    from: File,
    log: Option<Log>,
    wrap: fn(Bytes) -> Frame,
}

impl Switchboard {
    /// `log` is where a copy of the output goes, and that of the standard error.
    pub fn new(
        kept: ShimStreams,
        listener: UnixListener,
        owner: Option<UnixStream>,
        log: [Option<Log>; 2],
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let [log, error_log] = log;
        let mut outputs = vec![Output { from: kept.output, log, wrap: Frame::Output }];
        let error = kept.error.map(|from| Output { from, log: error_log, wrap: Frame::Error });
        outputs.extend(error);
        Ok(Self {
            listener,
            owner: owner.map(Peer::new).transpose()?,
            peers: Vec::new(),
            input: Some(kept.input),
            typed: BytesMut::new(),
            is_all_typed: false,
            is_in_line: false,
            outputs,
            terminal: kept.terminal,
        })
    }

    /// The program has nothing to read.
    pub(crate) fn end_input(&mut self) {
        self.input = None;
    }

    /// What there is to wait for.
    pub(crate) fn interests(&self) -> Vec<PollFd<'_>> {
        let when = |flags: PollFlags, holds: bool| if holds { flags } else { PollFlags::empty() };
        let mut all = vec![(self.listener.as_fd(), PollFlags::POLLIN)];
        let has_room = self.typed.len() < INPUT_BYTES;
        for peer in &self.peers {
            let reads = when(PollFlags::POLLIN, has_room);
            all.push((peer.as_fd(), reads | when(PollFlags::POLLOUT, peer.owed() > 0)));
        }
        if let Some(owner) = &self.owner {
            all.push((
                owner.as_fd(),
                PollFlags::POLLIN | when(PollFlags::POLLOUT, owner.owed() > 0),
            ));
        }
        if let Some(input) = &self.input {
            all.push((input.as_fd(), when(PollFlags::POLLOUT, !self.typed.is_empty())));
        }
        for output in &self.outputs {
            all.push((output.from.as_fd(), when(PollFlags::POLLIN, self.has_owner_room())));
        }
        // Even who is asked for nothing tells that it hung up, again and again.
        let all = all.into_iter().filter(|(_, flags)| !flags.is_empty());
        all.map(|(descriptor, flags)| PollFd::new(descriptor, flags)).collect()
    }

    fn has_owner_room(&self) -> bool {
        self.owner.as_ref().is_none_or(|owner| owner.owed() < OWED_BYTES)
    }

    /// Passes on all that can be without waiting. False once the owner is gone.
    pub(crate) fn pass_on(&mut self) -> bool {
        while let Ok((stream, _)) = self.listener.accept() {
            if self.peers.len() == PEERS {
                // Who came first gives way, and before others who does not read, or neither watches nor types.
                let ranks = self
                    .peers
                    .iter()
                    .map(|peer| (peer.owed() == 0, peer.is_watching || peer.has_typed));
                let next = ranks.enumerate().min_by_key(|(_, rank)| *rank);
                self.peers.remove(next.map_or(0, |(place, _)| place));
            }
            self.peers.extend(Peer::new(stream).ok());
        }
        self.listen();
        self.feed();
        self.read_outputs();
        self.peers.retain_mut(Peer::send);
        let Some(owner) = &mut self.owner else { return true };
        // Those who type for it have connections of their own.
        let stays = owner.receive(&mut Vec::new()) && owner.send();
        if !stays {
            self.owner = None;
        }
        stays
    }

    fn listen(&mut self) {
        let mut said = Vec::new();
        let mut peers = std::mem::take(&mut self.peers);
        peers.retain_mut(|peer| {
            if self.typed.len() >= INPUT_BYTES {
                return true;
            }
            let stays = peer.receive(&mut said);
            peer.has_typed |= said.iter().any(|frame| matches!(frame, Frame::Input(_)));
            for frame in said.drain(..) {
                match frame {
                    Frame::Input(data) if data.is_empty() => self.is_all_typed = true,
                    Frame::Input(data) if !self.is_all_typed => {
                        self.is_in_line =
                            !matches!(data.last(), Some(&(b'\n' | b'\r' | END_OF_TRANSMISSION)));
                        self.typed.extend_from_slice(&data);
                    }
                    Frame::Resize(size) => {
                        // The size of what has no terminal means nothing.
                        let _ =
                            self.terminal.as_ref().map(|terminal| streams::resize(terminal, size));
                    }
                    Frame::Watch => peer.is_watching = true,
                    Frame::Input(_) | Frame::Output(_) | Frame::Error(_) => {}
                }
            }
            stays
        });
        self.peers = peers;
    }

    fn feed(&mut self) {
        let Some(input) = &mut self.input else {
            self.typed.clear();
            return;
        };
        let mut reads = peer::write(input, &mut self.typed);
        if reads && self.typed.is_empty() && self.is_all_typed {
            // Who reads a terminal is told by a character, which in a line only ends that (termios(3)). A pipe is closed.
            let end =
                vec![END_OF_TRANSMISSION; 1 + usize::from(std::mem::take(&mut self.is_in_line))];
            reads = self.terminal.is_some() && input.write(&end).is_ok();
            self.is_all_typed = false;
        }
        if !reads {
            self.input = None;
        }
    }

    /// Reads a piece of each output. Says whether there was any.
    fn read_outputs(&mut self) -> bool {
        let mut was_any = false;
        if !self.has_owner_room() {
            return was_any;
        }
        let (owner, peers) = (&mut self.owner, &mut self.peers);
        self.outputs.retain_mut(|output| {
            let mut piece = [0; PIECE_BYTES];
            let count = match output.from.read(&mut piece) {
                Ok(0) => return false,
                Ok(count) => count,
                // a terminal that nobody has open any more has an error for its end
                Err(error) => return peer::is_patient(&error),
            };
            was_any = true;
            let data = &piece[..count];
            if let Some(log) = &mut output.log {
                log.write(data);
            }
            let listens = |peer: &&mut Peer| peer.is_watching && peer.owed() < OWED_BYTES;
            let watching = peers.iter_mut().filter(listens);
            let mut hearers = owner.iter_mut().chain(watching).peekable();
            if hearers.peek().is_some() {
                let frame = (output.wrap)(Bytes::copy_from_slice(data));
                hearers.for_each(|peer| peer.say(&frame));
            }
            true
        });
        was_any
    }

    /// The program has ended, and all that it left: passes on the last of what it wrote.
    pub fn finish(mut self) {
        (self.input, self.terminal) = (None, None);
        let deadline = Instant::now() + FAREWELL_LIMIT;
        let owes = |peer: &Peer| peer.owed() > 0;
        loop {
            // What somebody else still has open does not end, and is not waited for.
            let is_all_read = self.has_owner_room() && !self.read_outputs();
            self.pass_on();
            let is_owner_served = !self.owner.as_ref().is_some_and(owes);
            let are_others_served = !self.peers.iter().any(owes) || Instant::now() > deadline;
            if is_all_read && is_owner_served && are_others_served {
                return;
            }
            if is_all_read || !is_owner_served {
                let _ = poll(&mut self.interests(), PollTimeout::from(LAST_LOOK_MS));
            }
        }
    }
}
