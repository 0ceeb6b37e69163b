//! Moves a peer's inbound connection from the client runtime to the Raft runtime.
//!
//! Peers and clients share one port, so a connection is known to carry Raft only after its first request has been
//! authenticated. Its socket and tasks move then, and no longer wait for threads that are busy with clients.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Controls where one connection runs. It is also hyper's executor for the connection's HTTP/2 streams.
#[derive(Clone, Debug)]
pub(crate) struct Handoff {
    raft: Handle,
    is_moved: watch::Sender<bool>,
}

impl Handoff {
    pub(crate) fn new(raft: Handle) -> Self {
        Self { raft, is_moved: watch::Sender::new(false) }
    }

    /// Moves the connection. A caller inside [`run`](Self::run) resumes on the Raft runtime.
    pub(crate) async fn move_to_raft(&self) {
        self.is_moved.send_replace(true);
        tokio::task::yield_now().await;
    }

    /// Runs `task` here until the connection moves, and on the Raft runtime afterwards. Dropping this cancels it.
    pub(crate) fn run<F>(self, task: F) -> impl Future<Output = ()> + Send
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (mut task, mut is_moved) = (Box::pin(task), self.is_moved.subscribe());
        async move {
            tokio::select! {
                biased;
                _ = is_moved.wait_for(|is_moved| *is_moved) => {}
                () = &mut task => return,
            }
            let mut moved = JoinSet::new();
            moved.spawn_on(task, &self.raft);
            moved.join_next().await;
        }
    }

    pub(crate) fn wrap(&self, stream: TcpStream) -> MovableStream {
        MovableStream { stream: Some(stream), pending: Some(self.clone()) }
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Handoff {
    fn execute(&self, task: F) {
        if *self.is_moved.borrow() {
            self.raft.spawn(task);
        } else {
            tokio::spawn(self.clone().run(task));
        }
    }
}

/// A socket that registers with the Raft runtime's I/O driver when its connection moves.
#[derive(Debug)]
pub(crate) struct MovableStream {
    /// `None` if the registration failed.
    stream: Option<TcpStream>,
    pending: Option<Handoff>,
}

impl MovableStream {
    pub(crate) fn tcp(&self) -> Option<&TcpStream> {
        self.stream.as_ref()
    }

    fn socket(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        if let Some(handoff) = self.pending.take_if(|handoff| *handoff.is_moved.borrow())
            && let Some(stream) = self.stream.take()
        {
            let _raft = handoff.raft.enter();
            self.stream = Some(TcpStream::from_std(stream.into_std()?)?);
        }
        self.stream.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl AsyncRead for MovableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.socket()?.poll_read(context, buffer)
    }
}

impl AsyncWrite for MovableStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::time::Duration;

    use hyper::rt::Executor;
    use tokio::net::TcpListener;

    use super::*;
    use crate::quorum::threads::RaftRuntime;

    #[tokio::test]
    async fn a_moved_connection_is_served_while_the_client_runtime_is_blocked() -> io::Result<()> {
        let (raft, listener) = (RaftRuntime::start()?, TcpListener::bind("127.0.0.1:0").await?);
        let mut peer = std::net::TcpStream::connect(listener.local_addr()?)?;
        let handoff = Handoff::new(raft.handle());
        let (mut input, mut output) = tokio::io::split(handoff.wrap(listener.accept().await?.0));
        let (moved, has_moved) = tokio::sync::oneshot::channel();
        handoff.clone().execute(async move {
            handoff.move_to_raft().await;
            moved.send(()).expect("the test is waiting");
            let _ = tokio::io::copy(&mut input, &mut output).await;
        });
        has_moved.await.expect("moved");
        // These calls block the only thread of the client runtime, including its I/O driver.
        peer.set_read_timeout(Some(Duration::from_secs(60)))?;
        for byte in 0..3 {
            let mut echo = [9];
            peer.write_all(&[byte])?;
            peer.read_exact(&mut echo)?;
            assert_eq!(echo, [byte]);
        }
        Ok(())
    }
}
