//! Recognizes a command that has ended because the reader of its output has left, as `head` does.

use std::io::{self, ErrorKind};
use std::os::fd::AsFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Returns whether an error comes from a closed stdout. A connection to a daemon can break with the same error code.
pub(crate) fn is_closed_stdout(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == ErrorKind::BrokenPipe) && has_no_reader(&io::stdout())
}

fn has_no_reader(output: &impl AsFd) -> bool {
    let mut polled = [PollFd::new(output.as_fd(), PollFlags::POLLOUT)];
    let events = poll(&mut polled, PollTimeout::ZERO).ok().and_then(|_| polled[0].revents());
    events.is_some_and(|events| events.intersects(PollFlags::POLLERR | PollFlags::POLLHUP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_is_no_closed_stdout() {
        assert!(!is_closed_stdout(&io::Error::from(ErrorKind::BrokenPipe).into()));
    }
}
