//! A minimal v0 scheduler driver on loopback.

use libprocess::messages::{
    Authenticate, AuthenticationMechanisms, AuthenticationStart, AuthenticationStep, Encoded,
    FrameworkError, FrameworkRegistered, Named, RegisterFramework, ResourceOffers,
};
use libprocess::{Envelope, Inbound, Pid, RejectionLog, cram_md5, frame};
use protocol::pb::{Checked, from_slice};
use protocol::v1::{FrameworkId, FrameworkInfo, Offer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::world::DEADLINE;

pub(super) fn info(id: Option<&FrameworkId>) -> FrameworkInfo {
    let (user, name) = ("nobody".to_owned(), "v0".to_owned());
    FrameworkInfo {
        user,
        name,
        id: id.cloned(),
        failover_timeout: Some(600.0),
        ..Default::default()
    }
}

/// Dropping it closes all its sockets, like the exit of a process.
pub(super) struct Driver {
    pub(super) pid: Pid,
    master: Pid,
    stream: TcpStream,
    received: mpsc::UnboundedReceiver<Envelope>,
    _server: JoinSet<()>,
}

impl Driver {
    pub(super) async fn connect(address: &str) -> Self {
        Self::connect_as("scheduler(1)", address).await
    }

    pub(super) async fn connect_as(id: &str, address: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let pid = Pid::new(id, listener.local_addr().expect("bound")).expect("a pid");
        let (sender, received) = mpsc::unbounded_channel();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut links = JoinSet::new();
            while let Ok((stream, peer)) = listener.accept().await {
                let (sender, log) = (sender.clone(), RejectionLog::default());
                let mut inbound = Inbound::new(stream, peer.ip(), |_| true, usize::MAX);
                links.spawn(async move {
                    while inbound.next(&log).await.is_some_and(|it| sender.send(it).is_ok()) {}
                });
            }
        });
        let stream = TcpStream::connect(address).await.expect("a connection");
        let master = Pid::new("master", address).expect("a pid");
        Self { pid, master, stream, received, _server: server }
    }

    pub(super) async fn send(&mut self, message: impl Into<Encoded>) {
        self.send_to(&self.master.clone(), message).await;
    }

    pub(super) async fn send_to(&mut self, to: &Pid, message: impl Into<Encoded>) {
        let request = frame(&self.pid, to, &message.into());
        self.stream.write_all(&request).await.expect("an open connection");
    }

    /// Replaces the connection to the master, and keeps the pid.
    pub(super) async fn reconnect(&mut self) {
        self.stream = TcpStream::connect(self.master.address()).await.expect("a connection");
    }

    /// Closes the connection, and waits until the master has handled every message.
    pub(super) async fn finish(&mut self) {
        self.stream.shutdown().await.expect("an open connection");
        self.stream.read_to_end(&mut Vec::new()).await.expect("the responses");
    }

    pub(super) async fn next(&mut self) -> Envelope {
        timeout(DEADLINE, self.received.recv()).await.expect("a message in time").expect("a server")
    }

    /// Returns the next message, skipping offers unless they are expected.
    pub(super) async fn expect<M: Named + Checked + Default>(&mut self) -> M {
        loop {
            let Envelope { name, body, .. } = self.next().await;
            let body = body.expect("no size limit");
            if name == M::NAME {
                return from_slice(&body).expect("a valid message");
            }
            assert_eq!(name, ResourceOffers::NAME, "expected {}: {}", M::NAME, body.escape_ascii());
        }
    }

    pub(super) async fn expect_error(&mut self, part: &str) {
        let FrameworkError { message } = self.expect().await;
        assert!(message.contains(part), "{message}");
    }

    pub(super) async fn register(&mut self) -> FrameworkId {
        self.send(RegisterFramework { framework_info: info(None) }).await;
        self.expect::<FrameworkRegistered>().await.framework_id
    }

    pub(super) async fn offer(&mut self) -> Offer {
        let ResourceOffers { mut offers, pids } = self.expect().await;
        assert_eq!(offers.len(), pids.len());
        offers.remove(0)
    }

    /// Runs CRAM-MD5 for `scheduler`, and returns whether it succeeded.
    pub(super) async fn authenticate(
        &mut self,
        scheduler: &Pid,
        principal: &str,
        secret: &str,
    ) -> bool {
        self.send(Authenticate { pid: scheduler.to_string() }).await;
        let Envelope { from, name, .. } = self.next().await;
        assert_eq!(name, AuthenticationMechanisms::NAME);
        self.send_to(&from, AuthenticationStart { mechanism: "CRAM-MD5".to_owned(), data: None })
            .await;
        let AuthenticationStep { data } = self.expect().await;
        let data = cram_md5::respond(principal, secret, &data).into_bytes();
        self.send_to(&from, AuthenticationStep { data }).await;
        match self.next().await.name.as_str() {
            "mesos.internal.AuthenticationCompletedMessage" => true,
            "mesos.internal.AuthenticationFailedMessage" => false,
            other => panic!("unexpected {other}"),
        }
    }
}
