//! `mesolith port-forward`: serves ports of a service's instance or of a task on local ports.

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::process::ExitCode;
use std::str::FromStr;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use futures::StreamExt;
use futures::stream::{self, FuturesUnordered};
use protocol::v1::Task;
use scheduler_core::template::Port;
use task_usage::names::short_name;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use super::exec::Choice;
use crate::client::{AgentRoute, AgentTarget, Leader, RouteError};
use crate::interrupt::Interrupts;
use crate::resolve;
use crate::resolve::workload::ServiceId;
use crate::say::{chain, say};
use crate::verbs::{Masters, block_on};

/// The number of connections that are forwarded at a time. Further ones wait to be accepted.
const CONNECTIONS_MAX: usize = 200;
/// Lower local ports need privileges.
const UNPRIVILEGED_PORT_MIN: u16 = 1024;

const EXAMPLES: &str = "\
Connections pass through a master, and reach the port from inside the task's network. They all go
to one instance; once that has stopped, new connections go to another. Each local address is
printed on stdout. Ctrl-C ends the command.

Examples:
  mesolith port-forward shop/db 5432
  mesolith port-forward shop/web 8080:80 :admin
  mesolith port-forward web                       # its first declared port
  mesolith port-forward --task my-task 9000";

/// Reach TCP ports of a service or a task through local ports
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PortForward {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    choice: Choice,

    /// Take TARGET as a task id, or a unique id prefix or name
    #[arg(long, conflicts_with_all = ["host", "container"])]
    task: bool,

    /// Local address to listen on; any client that can connect to it reaches the task
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST.into())]
    address: IpAddr,

    /// Service id
    #[arg(value_name = "TARGET")]
    target: String,

    /// Number or name of a port. LOCAL is by default the same number, or a free port if it is empty or that number
    /// cannot be used [default: the first declared port]
    #[arg(value_name = "[LOCAL:]PORT")]
    ports: Vec<Mapping>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Mapping {
    /// 0 is any free port.
    local: Option<u16>,
    /// A number or a name, or empty for the first port.
    remote: String,
}

impl FromStr for Mapping {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = "expected PORT or LOCAL:PORT, with numbers up to 65535 or the name of a port";
        let (local, remote) = match text.split_once(':') {
            Some(("", remote)) => (Some(0), remote),
            Some((local, remote)) => (Some(local.parse().map_err(|_| invalid)?), remote),
            None => (None, text),
        };
        let is_number = remote.bytes().all(|it| it.is_ascii_digit());
        let is_valid = if is_number {
            remote.parse::<u16>().is_ok_and(|it| it > 0)
        } else {
            !remote.contains(':')
        };
        is_valid.then(|| Self { local, remote: remote.to_owned() }).ok_or(invalid)
    }
}

/// The task that receives the connections.
#[derive(Clone)]
struct Selected {
    task: Task,
    /// The ports in its service's definition.
    declared: Vec<Port>,
    target: AgentTarget,
}

impl Selected {
    /// Returns the number of a port inside the task's network.
    fn port(&self, remote: &str) -> anyhow::Result<u16> {
        if let Ok(number) = remote.parse() {
            return Ok(number);
        }
        let is_named = |name: &Option<String>| remote.is_empty() || name.as_deref() == Some(remote);
        let inside = self.declared.iter().find(|it| is_named(&it.name)).and_then(|it| it.container);
        let mut published =
            self.task.discovery.iter().flat_map(|it| &it.ports).flat_map(|it| &it.ports);
        let published =
            published.find(|it| is_named(&it.name)).and_then(|it| it.number.try_into().ok());
        inside.filter(|it| *it > 0).or(published).with_context(|| match remote {
            "" => "the task declares no port; name one by its number".to_owned(),
            name => format!("the task declares no port '{name}'; name it by its number"),
        })
    }
}

impl PortForward {
    pub(in crate::verbs) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(Box::pin(self.serve()))
            .with_context(|| format!("cannot forward ports to {}", self.target))
    }

    async fn serve(&self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        let selected = self.select(leader).await?;
        selected.target.reach("access=exec").await?.check_forwarding()?;
        let mut interrupts = Interrupts::new()?;
        let default = [Mapping::default()];
        let mut listeners = Vec::new();
        for mapping in if self.ports.is_empty() { &default[..] } else { &self.ports } {
            let port = selected.port(&mapping.remote)?;
            let listener = self.listen(mapping.local, port).await?;
            writeln!(io::stdout(), "{} -> {port}", listener.local_addr()?)?;
            listeners.push((listener, mapping.remote.as_str()));
        }
        say(&format!(
            "forwarding to task {}; press Ctrl-C to stop",
            short_name(&selected.task.task_id.value)
        ));
        let selected = &Mutex::new(selected);
        let mut accepted = stream::select_all(listeners.iter().map(|(listener, remote)| {
            stream::poll_fn(move |context| {
                listener.poll_accept(context).map(|it| Some((it, *remote)))
            })
        }));
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some((local, remote)) = accepted.next(), if open.len() < CONNECTIONS_MAX => {
                    open.push(self.connect(leader, selected, local?.0, remote));
                }
                Some(result) = open.next() => result?,
                _ = interrupts.next() => return Ok(ExitCode::SUCCESS),
            }
        }
    }

    async fn listen(&self, local: Option<u16>, remote: u16) -> anyhow::Result<TcpListener> {
        let port = local.unwrap_or(if remote < UNPRIVILEGED_PORT_MIN { 0 } else { remote });
        match TcpListener::bind((self.address, port)).await {
            Err(_) if local.is_none() => TcpListener::bind((self.address, 0)).await,
            bound => bound,
        }
        .with_context(|| {
            format!("cannot listen on {}", std::net::SocketAddr::new(self.address, port))
        })
    }

    async fn select(&self, leader: &Leader) -> anyhow::Result<Selected> {
        let (task, declared) = if self.task {
            let (task, has_ended) = resolve::task::find(leader, &self.target, None).await?;
            ensure!(!has_ended, "the task has terminated");
            (crate::resolve::slot::mesos_task(task)?, Vec::new())
        } else {
            let service =
                self.target.parse::<ServiceId>().map_err(|it| anyhow!(it))?.find(leader).await?;
            let task = self.choice.task(leader, &service).await?;
            (task, service.template.containers.into_iter().flat_map(|it| it.ports).collect())
        };
        Ok(Selected { target: AgentTarget::task(leader, &task), task, declared })
    }

    /// Forwards one connection. Fails only if no later connection can succeed.
    async fn connect(
        &self,
        leader: &Leader,
        selected: &Mutex<Selected>,
        local: TcpStream,
        remote: &str,
    ) -> anyhow::Result<()> {
        let (route, port) = match self.route(leader, selected, remote).await {
            Ok(found) => found,
            Err(error) if matches!(error.downcast_ref(), Some(RouteError::Rejected(_))) => {
                return Err(error);
            }
            Err(error) => {
                say(&format!("cannot forward a connection: {}", chain(&error)));
                return Ok(());
            }
        };
        if let Err(error) = route.forward(local, port).await {
            if let Some(rejection) = route.rejection().await {
                return Err(anyhow!(rejection));
            }
            say(&format!("cannot forward a connection: {}", chain(&error)));
        }
        Ok(())
    }

    /// Finds a master that relays to the selected task, or selects another task of the service.
    async fn route(
        &self,
        leader: &Leader,
        selected: &Mutex<Selected>,
        remote: &str,
    ) -> anyhow::Result<(AgentRoute, u16)> {
        let mut current = selected.lock().await.clone();
        let mut route = current.target.reach("access=port").await;
        if !self.task && !route.as_ref().is_ok_and(|it| it.check_forwarding().is_ok()) {
            match self.select(leader).await {
                Ok(next) => current = next,
                Err(error) if crate::client::ServiceError::is_denied(&error) => {
                    return Err(RouteError::Rejected(chain(&error)).into());
                }
                Err(error) => return Err(error),
            }
            let before = std::mem::replace(&mut *selected.lock().await, current.clone());
            if before.task.task_id != current.task.task_id {
                say(&format!("forwarding to task {}", short_name(&current.task.task_id.value)));
            }
            route = current.target.reach("access=port").await;
        }
        Ok((route?, current.port(remote)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mappings_are_parsed() {
        let parse = |text: &str| text.parse::<Mapping>().ok().map(|it| (it.local, it.remote));
        assert_eq!(parse("80"), Some((None, "80".into())));
        assert_eq!(parse("8080:http"), Some((Some(8080), "http".into())));
        assert_eq!(parse(":80"), Some((Some(0), "80".into())));
        for invalid in ["", "0", "65536", "a:80", "80:", "1:2:3"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
