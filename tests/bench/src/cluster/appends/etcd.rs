//! Runs three local etcd members and writes to them over gRPC.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use protocol::rpc::{self, Channel};
use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;

use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// Connections that writers share.
pub(super) const CONNECTIONS: usize = 16;
/// Pause between status requests.
const PAUSE: Duration = Duration::from_millis(50);

/// An etcd cluster. Dropping it removes its processes and files.
#[derive(Debug)]
pub(crate) struct Etcd {
    members: Vec<Child>,
    /// Connections to the leader.
    connections: Vec<Channel>,
    _dir: TempDir,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Empty {}

#[derive(Clone, PartialEq, prost::Message)]
struct Member {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

impl Etcd {
    /// Starts the cluster. Returns `None` if etcd is not installed.
    pub(crate) async fn start(members: u64) -> Option<Self> {
        Command::new("etcd").arg("--version").stdout(Stdio::null()).status().ok()?;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let free: Vec<_> =
            (0..2 * members).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let addresses: Vec<String> =
            free.iter().map(|it| it.local_addr().expect("bound").to_string()).collect();
        drop(free);
        let (clients, peers) = addresses.split_at(members as usize);
        let named = peers.iter().enumerate().map(|(name, peer)| format!("{name}=http://{peer}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        let members = clients.iter().zip(peers).enumerate().map(|(name, (client, peer))| {
            // The member is killed when this process exits for any reason.
            let mut command = Command::new("setpriv");
            command.args([
                "--pdeathsig",
                "KILL",
                "etcd",
                "--logger",
                "zap",
                "--log-level",
                "panic",
            ]);
            command.args(["--name", &name.to_string(), "--initial-cluster", &cluster]);
            for (flag, address) in [("client", client), ("peer", peer)] {
                command.args([format!("--listen-{flag}-urls"), format!("http://{address}")]);
            }
            command.args(["--advertise-client-urls", &format!("http://{client}")]);
            command.args(["--initial-advertise-peer-urls", &format!("http://{peer}")]);
            command.arg("--data-dir").arg(dir.path().join(name.to_string()));
            command.spawn().expect("setpriv, which all of Linux has")
        });
        let members = members.collect();
        let leader = leader(clients).await;
        let connect =
            |_| rpc::channel(&leader, &rpc::ConnectOptions::default()).expect("an address");
        let connections = (0..CONNECTIONS).map(connect).collect();
        Some(Self { members, connections, _dir: dir })
    }

    /// Returns once the value is durable on a majority of the members.
    pub(crate) async fn put(self: Arc<Self>, writer: usize, value: Vec<u8>) {
        let request = PutRequest { key: writer.to_string().into_bytes(), value };
        let channel = self.connections[writer % CONNECTIONS].clone();
        let put: Result<Empty, _> = unary(channel, "/etcdserverpb.KV/Put", request).await;
        put.expect("etcd takes it");
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            // The member may have exited already.
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

/// Waits for a leader and returns its address.
async fn leader(clients: &[String]) -> String {
    loop {
        for address in clients {
            let channel =
                rpc::channel(address, &rpc::ConnectOptions::default()).expect("an address");
            let status = unary(channel, "/etcdserverpb.Maintenance/Status", Empty {}).await;
            if let Ok(Member { header: Some(Header { member }), leader }) = status
                && member == leader
            {
                return address.clone();
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub(super) async fn unary<Q, A>(
    channel: Channel,
    path: &'static str,
    request: Q,
) -> Result<A, Status>
where
    Q: prost::Message + Send + Sync + 'static,
    A: prost::Message + Default + Send + Sync + 'static,
{
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<Q, A>::default();
    let response = client.unary(Request::new(request), PathAndQuery::from_static(path), codec);
    Ok(response.await?.into_inner())
}
