//! `mesolith node add`: makes other hosts nodes over SSH.

use anyhow::{Context, ensure};
use clap::Args;
use pki::Role;
use pki::api::{NewToken, Revoke, TokenInfo};

use super::connection::Masters;
use crate::interrupt::Interrupts;
use crate::say::{chain, say};
use crate::ssh::Installer;

/// How long a token stays valid if this command is killed before it revokes it.
const TOKEN_TTL_MS: u64 = 3_600_000;

const EXAMPLES: &str = "\
The SSH user must be root, or able to use sudo without a password. A host without Mesolith gets a
copy of this executable. Running this again changes nothing.

Examples:
  mesolith node add --role master host2 host3
  mesolith node add admin@10.0.0.4 --ssh-flag=-i/home/admin/.ssh/cluster
  mesolith node add gpu1 gpu2 -- --agent-flag=--attributes=rack:b";

/// The flag of the commands that create a join token.
#[derive(Debug, Args)]
pub(super) struct RoleFlag {
    /// What the hosts run: an agent, or a master and an agent
    #[arg(long, default_value = "agent", value_parser = ["agent", "master"])]
    role: String,
}

impl RoleFlag {
    pub(super) fn get(&self) -> Role {
        if self.role == "master" { Role::Master } else { Role::Agent }
    }
}

/// Install Mesolith on other hosts over SSH, and join them to the cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Add {
    /// The hosts, as for ssh
    #[arg(value_name = "[USER@]HOST", required = true)]
    hosts: Vec<String>,

    #[command(flatten)]
    role: RoleFlag,

    /// A flag of ssh with its value, such as --ssh-flag=-p2222. Can be repeated
    #[arg(long = "ssh-flag", value_name = "FLAG", allow_hyphen_values = true)]
    ssh_flags: Vec<String>,

    #[command(flatten)]
    masters: Masters,

    /// Flags of `mesolith join`, for every host
    #[arg(last = true, value_name = "JOIN_FLAG")]
    join_flags: Vec<String>,
}

impl Add {
    /// Adds the hosts one by one, each with its own token. A host that fails does not stop the others.
    pub async fn run(self) -> anyhow::Result<()> {
        let (leader, mut interrupts) = (self.masters.leader(), Interrupts::new()?);
        let installer = Installer { ssh_flags: self.ssh_flags };
        let mut failed = Vec::new();
        for host in &self.hosts {
            let request = NewToken { role: self.role.get(), ttl_ms: TOKEN_TTL_MS };
            let created = leader.call(routes::CREATE_JOIN_TOKEN.with(&request)).await;
            let TokenInfo { id, token, .. } = created.context("cannot create a join token")?;
            let result = tokio::select! {
                biased;
                _ = interrupts.next() => None,
                result = installer.add(host, token.as_deref().unwrap_or_default(), &self.join_flags) => Some(result),
            };
            let request = Revoke { id };
            if let Err(error) = leader.call(routes::REVOKE_JOIN_TOKEN.with(&request)).await {
                let (id, cause) = (&request.id, chain(&error));
                say(&format!("cannot revoke join token {id}, which expires in an hour: {cause}"));
            }
            let result = result.with_context(|| format!("interrupted while adding {host}"))?;
            if let Err(error) = result {
                say(&format!("cannot add {host}: {}", chain(&error)));
                failed.push(host.as_str());
            }
        }
        ensure!(
            failed.is_empty(),
            "not added: {}; fix the cause and run this again",
            failed.join(", ")
        );
        Ok(())
    }
}
