//! Runs three journal members as separate processes, and writes to them with the gRPC client that etcd gets.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use journal::Member;
use protocol::rpc::{self, Channel, ConnectOptions};
use tempfile::TempDir;
use tonic::Status;

use super::etcd::{CONNECTIONS, Empty, PutRequest, unary};

/// Attempts to find the leader.
const ATTEMPTS: usize = 600;

/// A quorum. Dropping it removes its processes and files.
#[derive(Debug)]
pub(crate) struct Quorum {
    members: Vec<Child>,
    /// Connections to the leader.
    connections: Vec<Channel>,
    dir: TempDir,
}

impl Quorum {
    pub(crate) async fn start(members: u64) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut quorum = Self { members: Vec::new(), connections: Vec::new(), dir };
        let (founders, addresses): (BTreeMap<_, _>, Vec<_>) = (1..=members)
            .map(|node| {
                let (member, address) = quorum.spawn(node);
                ((node, member), address)
            })
            .unzip();
        for input in quorum.members.iter_mut().filter_map(|member| member.stdin.as_mut()) {
            writeln!(input, "{}", serde_json::json!(founders)).expect("the member reads");
        }
        for address in addresses.iter().cycle().take(ATTEMPTS) {
            let connect = || rpc::channel(address, &ConnectOptions::default()).expect("an address");
            if put(connect(), 0, vec![0; 8]).await.is_ok() {
                quorum.connections.resize_with(CONNECTIONS, connect);
                return quorum;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("no leader was elected");
    }

    fn spawn(&mut self, node: u64) -> (Member, String) {
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command
            .args(["journal-member", &node.to_string()])
            .arg(self.dir.path().join(node.to_string()));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a process");
        let mut output = BufReader::new(child.stdout.take().expect("piped"));
        self.members.push(child);
        let mut connection = String::new();
        output.read_line(&mut connection).expect("the member starts");
        serde_json::from_str(&connection).expect("its addresses")
    }

    /// Returns once the entry is durable on a majority's disks.
    pub(crate) async fn append(self: Arc<Self>, writer: usize, entry: Vec<u8>) {
        put(self.connections[writer % CONNECTIONS].clone(), writer, entry)
            .await
            .expect("committed");
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

async fn put(channel: Channel, writer: usize, value: Vec<u8>) -> Result<Empty, Status> {
    unary(
        channel,
        "/etcdserverpb.KV/Put",
        PutRequest { key: writer.to_string().into_bytes(), value },
    )
    .await
}
