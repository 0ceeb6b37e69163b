//! `mesolith migrate --preflight`: checks the flags and modules of the Mesos masters and agents.

use std::collections::{BTreeMap, BTreeSet};

use clap::CommandFactory;
use cli_client::client::{Address, FlagsError, Leader, MasterSource, listen_address, read_flags};
use futures::StreamExt;
use protocol::v1::AgentInfo;
use protocol::v1::master::response::GetState;
use protocol::v1::master::response::get_agents::Agent;

use super::preflight::{DIFFERS, FAILS, Finding, UNCHECKED};
use crate::flags::{FlagFinding, RemoteChecker, Verdict};
use crate::verbs::Arguments;

/// Maximum number of concurrent requests.
const REQUESTS_MAX: usize = 64;

/// A daemon's `host:port`, with its flags or the reason why they cannot be read.
type DaemonFlags = (String, Result<BTreeMap<String, String>, ReadError>);

/// Why the flags of a daemon are unknown.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("{0}")]
    NoAddress(String),
    #[error("{0}; see --from-credential")]
    Denied(FlagsError),
    #[error(transparent)]
    Request(FlagsError),
}

/// Returns the addresses of each master in `--from`. ZooKeeper has the leader's hostname and its IP address.
pub(super) async fn masters(sources: &[MasterSource]) -> anyhow::Result<Vec<Vec<Address>>> {
    let mut all = Vec::new();
    for source in sources {
        let addresses = Box::pin(Leader::new(vec![source.clone()]).addresses()).await?;
        if matches!(source, MasterSource::ZooKeeper(_)) {
            all.push(addresses);
        } else {
            all.extend(addresses.into_iter().map(|address| vec![address]));
        }
    }
    Ok(all)
}

/// The flags of the masters, and of the agents with their ids.
#[derive(Default)]
pub(super) struct Daemons {
    masters: Vec<DaemonFlags>,
    agents: BTreeMap<String, DaemonFlags>,
}

/// Reads the flags of these masters and of all registered agents.
pub(super) async fn read_all(masters: &[Vec<Address>], state: &GetState) -> Daemons {
    let masters = futures::stream::iter(masters)
        .map(|addresses| read_master(addresses.as_slice()))
        .buffer_unordered(REQUESTS_MAX)
        .collect()
        .await;
    let registered = state.get_agents.iter().flat_map(|it| &it.agents);
    let agents = futures::stream::iter(registered)
        .map(read_agent)
        .buffer_unordered(REQUESTS_MAX)
        .collect()
        .await;
    Daemons { masters, agents }
}

impl Daemons {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let checker = RemoteChecker::new(Arguments::command());
        let mut found = group(&checker, "master", self.masters.iter());
        found.extend(group(&checker, "agent", self.agents.values()));
        found
    }

    /// Returns a flag of the first master that has it.
    pub(super) fn master_flag(&self, name: &str) -> Option<&str> {
        self.masters
            .iter()
            .find_map(|(_, flags)| flags.as_ref().ok()?.get(name))
            .map(String::as_str)
    }

    pub(super) fn agent_flags(&self, id: &str) -> Option<&BTreeMap<String, String>> {
        self.agents.get(id)?.1.as_ref().ok()
    }

    /// Checks whether an agent accepted no connection.
    pub(super) fn is_down(&self, id: &str) -> bool {
        matches!(self.agents.get(id), Some((_, Err(ReadError::Request(FlagsError::Connect(_))))))
    }
}

/// Tries a master's addresses until one responds with its flags.
async fn read_master(addresses: &[Address]) -> DaemonFlags {
    let mut last: DaemonFlags =
        (String::new(), Err(ReadError::NoAddress("the master has no address".to_owned())));
    for address in addresses {
        last = (address.to_string(), read(address).await);
        if last.1.is_ok() {
            break;
        }
    }
    last
}

async fn read_agent(agent: &Agent) -> (String, DaemonFlags) {
    let flags = match listen_address(agent) {
        Ok(address) => read(&address).await,
        Err(error) => Err(ReadError::NoAddress(error.to_string())),
    };
    (agent.agent_info.id.clone().unwrap_or_default().value, (host(&agent.agent_info), flags))
}

async fn read(address: &Address) -> Result<BTreeMap<String, String>, ReadError> {
    read_flags(address).await.map_err(|error| match error {
        FlagsError::Status(status) if matches!(status.as_u16(), 401 | 403) => {
            ReadError::Denied(error)
        }
        other => ReadError::Request(other),
    })
}

fn host(info: &AgentInfo) -> String {
    format!("{}:{}", info.hostname, info.port())
}

/// Checks each daemon, and merges equal findings.
fn group<'a>(
    checker: &RemoteChecker,
    daemon: &'static str,
    all: impl Iterator<Item = &'a DaemonFlags>,
) -> Vec<Finding> {
    let mut groups: BTreeMap<FlagFinding, BTreeSet<String>> = BTreeMap::new();
    for (name, flags) in all {
        let found = match flags {
            Ok(flags) => checker.check(daemon, flags),
            Err(cause) => {
                let reason = format!("cannot read the flags: {cause}");
                vec![FlagFinding::new(Verdict::Unchecked, "--*", &reason)]
            }
        };
        for finding in found {
            groups.entry(finding).or_default().insert(name.clone());
        }
    }
    let rows = groups.into_iter().map(|(finding, hosts)| Finding {
        kind: if finding.subject.starts_with("--") { "flag" } else { "module" },
        id: finding.subject,
        effect: match finding.verdict {
            Verdict::Rejected => FAILS,
            Verdict::Unchecked => UNCHECKED,
            Verdict::Differs => DIFFERS,
        },
        reason: finding.reason,
        daemon: Some(daemon),
        hosts: hosts.into_iter().collect(),
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    use super::*;
    use cli_client::table;

    /// Starts a daemon that sends the same response to every request for `/flags`.
    async fn serve(status: &'static str, flags: Value) -> Address {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("a bound socket").port();
        let body = json!({"flags": flags}).to_string();
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while !head.ends_with("\r\n\r\n") {
                    assert_ne!(stream.read_line(&mut head).await.expect("a request"), 0);
                }
                assert!(head.starts_with("GET /flags "), "{head}");
                stream.write_all(response.as_bytes()).await.expect("an open connection");
            }
        });
        Address::new("127.0.0.1", port)
    }

    fn state(addresses: &[&Address]) -> GetState {
        let agents = addresses.iter().enumerate().map(|(number, address)| {
            let info = json!({"hostname": format!("node{number}"), "port": 5051, "id": {"value": format!("S{number}")}});
            let pid = format!("slave(1)@{address}");
            json!({"agent_info": info, "active": true, "version": "1.11.0", "pid": pid})
        });
        let agents: Vec<Value> = agents.collect();
        let state = json!({"get_agents": {"agents": agents}});
        protocol::json::from_slice(state.to_string().as_bytes()).expect("a state")
    }

    #[tokio::test]
    async fn equal_findings_of_many_agents_share_a_row() {
        let master = serve("200 OK", json!({"registry_strict": "true"})).await;
        let usual = serve("200 OK", json!({"isolation": "posix/cpu,posix/mem"})).await;
        let hooked = serve("200 OK", json!({"hooks": "a\u{1b}[2J"})).await;
        let state = state(&[&usual, &usual, &usual, &usual, &hooked]);
        let found = read_all(&[vec![master]], &state).await.findings();
        let rows: Vec<_> =
            found.iter().map(|it| (it.daemon, it.id.as_str(), it.effect, it.hosts.len())).collect();
        let expected = [
            (Some("master"), "--ip", FAILS, 1),
            (Some("master"), "--registry_strict", FAILS, 1),
            (Some("agent"), "--hooks", FAILS, 1),
            (Some("agent"), "--ip", FAILS, 5),
            (Some("agent"), "--isolation", DIFFERS, 4),
        ];
        assert_eq!(rows, expected);
        let text = table::render(&found);
        assert!(text.contains("[4 agents: node0:5051, node1:5051, node2:5051, …]"), "{text}");
        assert!(text.contains("[agent node4:5051]") && !text.contains('\u{1b}'), "{text}");
    }

    #[tokio::test]
    async fn unreadable_agents_are_reported_and_block_nothing() {
        let protected = serve("401 Unauthorized", json!({})).await;
        let invalid = serve("200 OK", json!("hunter2")).await;
        // A socket that is bound but does not listen refuses connections.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let closed = Address::new("127.0.0.1", socket.local_addr().expect("a bound socket").port());
        let found =
            read_all(&[], &state(&[&protected, &protected, &invalid, &closed])).await.findings();
        let expected = [("cannot connect", 1), ("401 Unauthorized", 2), ("invalid", 1)];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (finding, (cause, count)) in found.iter().zip(expected) {
            assert!(finding.reason.contains(cause), "{finding:?}");
            assert_eq!((finding.effect, finding.hosts.len()), (UNCHECKED, count));
        }
        assert!(!table::render(&found).contains("hunter2"), "{found:?}");
    }
}
