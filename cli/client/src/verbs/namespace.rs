//! `mesolith namespace` and `mesolith admin`: the namespaces that teams own, their members, and administrators.

use std::collections::BTreeSet;
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand, ValueEnum};
use routes::types::{
    self, DefineNamespace, GrantedPorts, Member, MemberLevel, SetMember, SharedDirectory,
};
use scheduler_admission::text::{Quantities, quantities};
use serde::Serialize;

use super::details::{fields, section};
use super::role::set_limits;
use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row, or_dash};

const EXAMPLES: &str = "\
The namespace `shop` owns the services shop/..., the jobs shop.NAME, the secrets shop/... and the role `shop`.
A member is a principal, or group:NAME for a single sign-on group.

Examples:
  mesolith namespace create shop --operator alice --quota 'cpus:8;mem:16384'
  mesolith namespace grant shop viewer group:support
  mesolith namespace revoke shop alice
  mesolith namespace show shop";

/// Create the namespaces that teams own, and choose their members
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Namespace {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a namespace, or add members and a quota to one that exists
    Create(Create),
    /// List the namespaces that you may view
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Show a namespace with its members and quota
    Show {
        /// Namespace name
        name: String,
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Add a viewer or an operator, or change a member's level
    Grant {
        /// Namespace name
        name: String,
        /// What the member may do
        level: Level,
        /// A principal, or group:NAME
        member: String,
    },
    /// Remove a member
    Revoke {
        /// Namespace name
        name: String,
        /// A principal, or group:NAME
        member: String,
    },
    /// Let members mount a directory that the hosts have, such as a network filesystem
    Share {
        /// Namespace name
        name: String,
        /// Absolute path on the hosts
        path: String,
        /// Allow only read-only mounts
        #[arg(long)]
        read_only: bool,
    },
    /// Revoke a shared directory; its files remain
    Unshare {
        /// Namespace name
        name: String,
        /// Absolute path on the hosts
        path: String,
    },
    /// Let members publish ports that are otherwise reserved, such as those below 1024
    GrantPort(Ports),
    /// Revoke granted ports that no service publishes
    RevokePort(Ports),
    /// Reject connections between the projects of a namespace, also on their default networks
    Isolate {
        /// Namespace name
        name: String,
        /// Open the default networks again
        #[arg(long)]
        off: bool,
    },
    /// Delete an empty namespace with its memberships
    #[command(visible_alias = "rm")]
    Remove {
        /// Namespace name
        name: String,
    },
}

#[derive(Debug, Args)]
struct Ports {
    /// Namespace name
    name: String,
    /// Port on the hosts, for both TCP and UDP
    #[arg(required = true, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    numbers: Vec<u16>,
}

#[derive(Debug, Args)]
struct Create {
    /// Name of up to 40 lowercase letters, digits and hyphens
    name: String,
    /// Add an operator: a principal, or group:NAME; repeatable
    #[arg(long, value_name = "MEMBER")]
    operator: Vec<String>,
    /// Add a viewer: a principal, or group:NAME; repeatable
    #[arg(long, value_name = "MEMBER")]
    viewer: Vec<String>,
    /// Limit the resources of its tasks and volumes, such as 'cpus:8;mem:16384'. Default: unlimited
    #[arg(long, value_name = "QUANTITIES", value_parser = quantities)]
    quota: Option<Quantities>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Level {
    /// Reads definitions, tasks and logs
    Viewer,
    /// Also changes services, jobs, volumes and secrets, and runs commands in containers
    Operator,
}

/// Choose the principals and groups that may do everything
#[derive(Debug, Args)]
pub(crate) struct Admin {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: AdminVerb,
}

#[derive(Debug, Subcommand)]
enum AdminVerb {
    /// List the administrators
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Add an administrator
    Add {
        /// A principal, or group:NAME for a single sign-on group
        member: String,
    },
    /// Remove an administrator
    #[command(visible_alias = "rm")]
    Remove {
        /// A principal, or group:NAME
        member: String,
    },
}

impl Namespace {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Create(create) => create.run(leader).await?,
                Verb::List { json } => {
                    let listed = leader.call(routes::NAMESPACES).await;
                    let all = listed.context("cannot list the namespaces")?.namespaces;
                    table::print(&all.into_iter().map(Shown).collect::<Vec<_>>(), json.is_set)?;
                }
                Verb::Show { name, json } => {
                    let shown = leader.call(routes::NAMESPACE.at(&name)).await;
                    table::print_report(
                        &Shown(shown.context("cannot show the namespace")?),
                        json.is_set,
                    )?;
                }
                Verb::Grant { name, level, member } => {
                    let level = match level {
                        Level::Viewer => MemberLevel::Viewer,
                        Level::Operator => MemberLevel::Operator,
                    };
                    let body = SetMember { name: member, level: Some(level) };
                    set_member(leader, &name, &body).await.context("cannot add the member")?;
                    say(&format!("{} is now {level} in {name}", body.name));
                    warn_if_unmanaged(leader).await;
                }
                Verb::Revoke { name, member } => {
                    let body = SetMember { name: member, level: None };
                    set_member(leader, &name, &body).await.context("cannot remove the member")?;
                    say(&format!("removed {} from {name}", body.name));
                }
                Verb::Share { name, path, read_only } => {
                    let body = SharedDirectory { path, read_only };
                    let shared = leader.call(routes::SHARE.at(&name).with(&body)).await;
                    shared.context("cannot share the directory")?;
                    announce_share(&name, &body);
                }
                Verb::Unshare { name, path } => {
                    let body = SharedDirectory { path, read_only: false };
                    let revoked = leader.call(routes::UNSHARE.at(&name).with(&body)).await;
                    revoked.context("cannot revoke the directory")?;
                }
                Verb::GrantPort(ports) => ports.grant(leader).await?,
                Verb::RevokePort(Ports { name, numbers }) => {
                    let request =
                        routes::REVOKE_PORTS.at(&name).with(&GrantedPorts { ports: numbers });
                    leader.call(request).await.context("cannot revoke the ports")?;
                }
                Verb::Isolate { name, off } => {
                    let route =
                        if off { routes::OPEN_NAMESPACE } else { routes::ISOLATE_NAMESPACE };
                    leader.call(route.at(&name)).await.context("cannot change the isolation")?;
                    say(&format!(
                        "the projects of {name} are {}isolated",
                        if off { "no longer " } else { "" }
                    ));
                }
                Verb::Remove { name } => {
                    leader
                        .call(routes::DELETE_NAMESPACE.at(&name))
                        .await
                        .context("cannot remove the namespace")?;
                    say(&format!("removed the namespace {name}"));
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

fn port_list(ports: &[u16]) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

fn mount_flag(share: &SharedDirectory) -> String {
    format!("{}{}", share.path, if share.read_only { ":ro" } else { "" })
}

async fn set_member(leader: &Leader, namespace: &str, body: &SetMember) -> anyhow::Result<()> {
    leader.call(routes::SET_MEMBER.at(namespace).with(body)).await
}

async fn warn_if_unmanaged(leader: &Leader) {
    if leader.call(routes::ADMINISTRATORS).await.is_ok_and(|it| !it.managed) {
        say("this cluster was not created by `init`: memberships apply only to authenticated \
             clients, and only --acls limits principals that are not members");
    }
}

impl Ports {
    async fn grant(self, leader: &Leader) -> anyhow::Result<()> {
        let body = GrantedPorts { ports: self.numbers };
        leader
            .call(routes::GRANT_PORTS.at(&self.name).with(&body))
            .await
            .context("cannot grant the ports")?;
        say(&format!("members of {} can publish {}", self.name, port_list(&body.ports)));
        Ok(())
    }
}

impl Create {
    async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        let Self { name, operator, viewer, quota } = self;
        let operators = operator.into_iter().map(|it| (it, MemberLevel::Operator));
        let all = operators.chain(viewer.into_iter().map(|it| (it, MemberLevel::Viewer)));
        let body =
            DefineNamespace { members: all.map(|(name, level)| Member { name, level }).collect() };
        leader
            .call(routes::DEFINE_NAMESPACE.at(&name).with(&body))
            .await
            .context("cannot create the namespace")?;
        if let Some(limits) = quota {
            let set = set_limits(leader, &name, limits).await;
            set.context("the namespace exists, but its quota cannot be set")?;
        }
        say(&format!("the namespace {name} owns the services {name}/... and the jobs {name}.NAME"));
        let shown = leader.call(routes::NAMESPACE.at(&name)).await;
        if let Some(names) = shown.ok().map(|it| it.unconfined).filter(|it| !it.is_empty()) {
            say(&format!(
                "members cannot start or enter these until their definitions are applied again: {}",
                names.join(", ")
            ));
        }
        if !body.members.is_empty() {
            warn_if_unmanaged(leader).await;
        }
        Ok(())
    }
}

impl Admin {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                AdminVerb::List { json } => {
                    let listed = leader.call(routes::ADMINISTRATORS).await;
                    let all = listed.context("cannot list the administrators")?.administrators;
                    table::print(
                        &all.into_iter().map(Administrator).collect::<Vec<_>>(),
                        json.is_set,
                    )?;
                }
                AdminVerb::Add { member } => {
                    leader
                        .call(routes::ADD_ADMINISTRATOR.at(&member))
                        .await
                        .context("cannot add the administrator")?;
                    say(&format!("{member} is now an administrator"));
                }
                AdminVerb::Remove { member } => {
                    let before = valid_tokens(leader).await.unwrap_or_default();
                    leader
                        .call(routes::REMOVE_ADMINISTRATOR.at(&member))
                        .await
                        .context("cannot remove the administrator")?;
                    say(&format!("{member} is no longer an administrator"));
                    if let Some(after) = valid_tokens(leader).await {
                        for (id, principal) in before.difference(&after) {
                            say(&format!("revoked the token {id} of {principal}"));
                        }
                    }
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

/// Returns the id and the principal of each valid token, unless the masters have none or the client may not list them.
async fn valid_tokens(leader: &Leader) -> Option<BTreeSet<(String, String)>> {
    let all = leader.call(routes::TOKENS).await.ok()?.tokens.into_iter();
    Some(all.filter(|it| it.state == "valid").map(|it| (it.id, it.principal)).collect())
}

#[derive(Serialize)]
struct Shown(types::Namespace);

#[derive(Serialize)]
struct MemberRow<'a>(&'a Member);

#[derive(Serialize)]
struct Administrator(String);

impl Shown {
    fn quota(&self) -> String {
        let limits = self.0.limits.iter().map(|(name, amount)| format!("{name}:{amount}"));
        limits.collect::<Vec<_>>().join(";")
    }
}

impl Row for Shown {
    const HEADINGS: &'static [&'static str] = &["NAME", "SERVICES", "JOBS", "MEMBERS", "QUOTA"];

    fn cells(&self) -> Vec<String> {
        let it = &self.0;
        let counts = [it.services, it.jobs, it.members.len()].map(|it| it.to_string());
        [it.name.clone()].into_iter().chain(counts).chain([or_dash(&self.quota())]).collect()
    }
}

impl Row for MemberRow<'_> {
    const HEADINGS: &'static [&'static str] = &["MEMBER", "LEVEL"];

    fn cells(&self) -> Vec<String> {
        vec![self.0.name.clone(), self.0.level.to_string()]
    }
}

impl Row for Administrator {
    const HEADINGS: &'static [&'static str] = &["ADMINISTRATOR"];

    fn cells(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (it, quota) = (&self.0, self.quota());
        fields(
            f,
            &[
                ("Name", &it.name),
                ("Created", &it.created),
                ("Services", &it.services.to_string()),
                ("Jobs", &it.jobs.to_string()),
                ("Job usage", &super::job::describe_usage(&it.job_usage)),
                ("Quota", if quota.is_empty() { "unlimited" } else { &quota }),
                ("Shared", &it.shares.iter().map(mount_flag).collect::<Vec<_>>().join(", ")),
                ("Ports", &port_list(&it.ports)),
                ("Projects", if it.isolated { "isolated" } else { "" }),
                ("Unconfined", &it.unconfined.join(", ")),
            ],
        )?;
        section(f, &it.members.iter().map(MemberRow).collect::<Vec<_>>())
    }
}

fn announce_share(name: &str, directory: &SharedDirectory) {
    say(&format!("members of {name} can use --mount {}", mount_flag(directory)));
    if !directory.read_only {
        say(
            "each host must have it on a nosuid mount, or below a directory that only root can enter",
        );
    }
}
