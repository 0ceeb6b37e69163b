//! Assigns the ports, directories and flags of a local cluster's processes.

use std::ffi::OsString;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use cli_client::client::Address;
use protocol_server::exposure::ExposureFlags;

/// The distance between the ports of consecutive masters or agents. The two series collide only if their first ports
/// differ by a multiple of it.
const PORT_STEP: u16 = 10;
/// The number of task ports per agent. The ranges are disjoint, because all agents share the host.
const TASK_PORTS: u16 = 1000;
/// First port offered to tasks, as in Mesos.
const TASK_PORT_FIRST: u16 = 31000;
/// More agents would run out of task ports.
const AGENTS_MAX: u16 = 30;
/// The supported quorum sizes.
const MASTERS_ALLOWED: [u16; 3] = [1, 3, 5];

/// The requested size and ports of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) masters: u16,
    pub(crate) agents: u16,
    pub(crate) port: u16,
    pub(crate) agent_port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Master,
    Agent,
}

/// One process to start.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) kind: Kind,
    /// Such as `master-1`; also the name of its directory and log.
    pub(super) name: String,
    pub(super) address: Address,
    pub(super) work_dir: PathBuf,
    pub(super) log: PathBuf,
    /// The arguments after the program name.
    pub(super) arguments: Vec<OsString>,
}

/// All processes of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(super) work_dir: PathBuf,
    pub(super) members: Vec<Member>,
}

/// Why a cluster layout is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanError {
    /// An even number of masters tolerates no more failures than one master fewer.
    #[error("--masters {0}: expected 1, 3 or 5")]
    Masters(u16),
    #[error("--agents {0}: the maximum is {AGENTS_MAX}")]
    Agents(u16),
    /// A port would be 0 or above 65535.
    #[error("cannot assign {count} ports from {first} in steps of {PORT_STEP}")]
    PortRange { first: u16, count: u16 },
    #[error("port {0} is assigned to both a master and an agent: change --port or --agent-port")]
    Clash(u16),
    #[error("port {0} is assigned to both DNS and a master or agent: change --dns-port")]
    DnsClash(u16),
    /// The port is in use.
    #[error("cannot listen on port {port}, which {name} needs")]
    Taken { port: u16, name: String, source: io::Error },
}

impl Plan {
    /// Lays out a cluster in `work_dir`.
    pub(crate) fn new(shape: Shape, work_dir: &Path) -> Result<Self, PlanError> {
        if !MASTERS_ALLOWED.contains(&shape.masters) {
            return Err(PlanError::Masters(shape.masters));
        }
        if shape.agents > AGENTS_MAX {
            return Err(PlanError::Agents(shape.agents));
        }
        let masters = ports(shape.port, shape.masters)?;
        let agents = ports(shape.agent_port, shape.agents)?;
        if let Some(port) = masters.iter().find(|port| agents.contains(port)) {
            return Err(PlanError::Clash(*port));
        }
        let quorum: Vec<String> = masters.iter().map(|p| localhost(*p).to_string()).collect();
        let quorum = OsString::from(quorum.join(","));
        let masters = masters.iter().enumerate().map(|(at, port)| {
            let own =
                vec!["--masters".into(), quorum.clone(), "--cluster-network-on-demand".into()];
            member(work_dir, Kind::Master, at, *port, own)
        });
        let agents = agents.iter().enumerate().map(|(at, port)| {
            let resources = task_ports(at as u16).into();
            let mut own = vec!["--master".into(), quorum.clone(), "--resources".into(), resources];
            if nix::unistd::geteuid().is_root() {
                own.push("--containerizers=docker,mesos".into());
            }
            // A host has one tunnel.
            own.extend((at > 0).then(|| "--no-cluster-network".into()));
            member(work_dir, Kind::Agent, at, *port, own)
        });
        let members = masters.chain(agents).collect();
        let work_dir = work_dir.to_owned();
        Ok(Self { work_dir, members })
    }

    /// Gives each master a DNS port, starting at `first`.
    pub(crate) fn with_dns(mut self, first: Option<u16>) -> Result<Self, PlanError> {
        let Some(first) = first else { return Ok(self) };
        let dns_ports = ports(first, self.masters().len() as u16)?;
        if let Some(member) = self.members.iter().find(|it| dns_ports.contains(&it.address.port()))
        {
            return Err(PlanError::DnsClash(member.address.port()));
        }
        let masters = self.members.iter_mut().filter(|member| member.kind == Kind::Master);
        for (master, port) in masters.zip(dns_ports) {
            master.arguments.extend(["--dns-port".into(), port.to_string().into()]);
        }
        Ok(self)
    }

    /// Passes `--allow-unauthenticated` on to every process.
    pub(crate) fn with_exposure(mut self, flags: ExposureFlags) -> Self {
        let flag = format!("--allow-unauthenticated={}", flags.allow_unauthenticated);
        for member in &mut self.members {
            member.arguments.push(flag.as_str().into());
        }
        self
    }

    /// Checks that all ports are free, so that a conflict is reported before anything starts.
    pub(crate) fn check_ports(&self) -> Result<(), PlanError> {
        for member in &self.members {
            if let Err(source) = TcpListener::bind(member.address.as_str()) {
                return Err(PlanError::Taken {
                    port: member.address.port(),
                    name: member.name.clone(),
                    source,
                });
            }
        }
        Ok(())
    }

    /// Returns the masters' addresses.
    pub(crate) fn masters(&self) -> Vec<Address> {
        let masters = self.members.iter().filter(|member| member.kind == Kind::Master);
        masters.map(|member| member.address.clone()).collect()
    }

    pub(super) fn agent_count(&self) -> usize {
        let agents = self.members.iter().filter(|member| member.kind == Kind::Agent);
        agents.count()
    }
}

fn ports(first: u16, count: u16) -> Result<Vec<u16>, PlanError> {
    let port = |at: u16| first.checked_add(at.checked_mul(PORT_STEP)?);
    let ports: Option<Vec<u16>> = (0..count).map(port).collect();
    ports.filter(|_| first > 0).ok_or(PlanError::PortRange { first, count })
}

fn localhost(port: u16) -> Address {
    Address::new(&Ipv4Addr::LOCALHOST.to_string(), port)
}

fn task_ports(agent: u16) -> String {
    let first = TASK_PORT_FIRST + agent * TASK_PORTS;
    format!("ports:[{first}-{}]", first + TASK_PORTS - 1)
}

fn member(work_dir: &Path, kind: Kind, at: usize, port: u16, own: Vec<OsString>) -> Member {
    let verb = match kind {
        Kind::Master => "master",
        Kind::Agent => "agent",
    };
    let name = format!("{verb}-{}", at + 1);
    let directory = work_dir.join(&name);
    let mut arguments: Vec<OsString> = vec![verb.into(), "--ip".into(), "127.0.0.1".into()];
    arguments.extend(["--port".into(), port.to_string().into()]);
    arguments.extend(["--work-dir".into(), directory.clone().into()]);
    arguments.extend(own);
    Member {
        kind,
        address: localhost(port),
        log: work_dir.join(format!("{name}.log")),
        work_dir: directory,
        name,
        arguments,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(shape: [u16; 4], expected: Result<&str, &str>) {
        let [masters, agents, port, agent_port] = shape;
        let shape = Shape { masters, agents, port, agent_port };
        let formatted = match Plan::new(shape, Path::new("/w")) {
            Ok(plan) => {
                let members = plan.members.iter();
                let members = members.map(|m| format!("{} {}", m.name, m.address.port()));
                Ok(members.collect::<Vec<_>>().join(", "))
            }
            Err(error) => Err(error.to_string()),
        };
        assert_eq!(formatted.as_deref().map_err(String::as_str), expected);
    }

    #[test]
    fn master_and_agent_ports_interleave() {
        check(
            [3, 2, 5050, 5051],
            Ok("master-1 5050, master-2 5060, master-3 5070, agent-1 5051, agent-2 5061"),
        );
    }

    #[test]
    fn invalid_layouts_are_explained() {
        check([2, 1, 5050, 5051], Err("--masters 2: expected 1, 3 or 5"));
        check([1, 31, 5050, 5051], Err("--agents 31: the maximum is 30"));
        check(
            [3, 2, 5050, 5060],
            Err("port 5060 is assigned to both a master and an agent: change --port or \
                 --agent-port"),
        );
        check([3, 0, 65530, 5051], Err("cannot assign 3 ports from 65530 in steps of 10"));
        check([1, 0, 0, 5051], Err("cannot assign 1 ports from 0 in steps of 10"));
    }

    #[test]
    fn task_port_ranges_are_disjoint() {
        assert_eq!(task_ports(0), "ports:[31000-31999]");
        assert_eq!(task_ports(AGENTS_MAX - 1), "ports:[60000-60999]");
    }

    #[test]
    fn port_in_use_is_reported_with_its_process() {
        let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = taken.local_addr().expect("a bound socket").port();
        let shape = Shape { masters: 1, agents: 0, port, agent_port: 1 };
        let plan = Plan::new(shape, Path::new("/w")).expect("a valid shape");
        let error = plan.check_ports().expect_err("the port is taken");
        assert_eq!(
            error.to_string(),
            format!("cannot listen on port {port}, which master-1 needs")
        );
    }

    #[test]
    fn each_master_gets_its_own_dns_port() {
        let shape = Shape { masters: 3, agents: 1, port: 5050, agent_port: 5051 };
        let plan =
            |first| Plan::new(shape, Path::new("/w")).and_then(|it| it.with_dns(Some(first)));
        let members = plan(8053).expect("a valid layout").members;
        assert!(members[2].arguments.ends_with(&["--dns-port".into(), "8073".into()]));
        assert!(!members[3].arguments.contains(&"--dns-port".into()));
        assert!(matches!(plan(5041), Err(PlanError::DnsClash(5051))));
    }
}
