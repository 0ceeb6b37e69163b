//! `mesolith maintenance`: manages the maintenance schedule and machine modes.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use event_log::{Time, moment_text};
use protocol::v1::maintenance::{Schedule, Window};
use protocol::v1::master::call::{
    StartMaintenance, StopMaintenance, Type, UpdateMaintenanceSchedule,
};
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::master::{Call, Response};
use protocol::v1::{DurationInfo, MachineId, TimeInfo, Unavailability};
use serde::Serialize;

use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row, or_dash};

/// How long to wait for an agent to reregister with a new leader.
const REREGISTRATION_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const EXAMPLES: &str = "\
A machine is HOSTNAME/IP, as its agents report them, or the id of one of its agents. Frameworks that
use a scheduled machine receive inverse offers, which ask them to vacate it.

Examples:
  mesolith maintenance schedule rack1-7/10.0.1.7 --start-in 2hrs --duration 30mins
  mesolith maintenance show
  mesolith maintenance start rack1-7/10.0.1.7
  mesolith maintenance stop rack1-7/10.0.1.7";

/// Schedule, start and stop machine maintenance
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Maintenance {
    #[command(flatten)]
    masters: Masters,

    /// Print the scheduled machines as a JSON array
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List scheduled machines, their modes and the responses to inverse offers
    Show,
    /// Schedule a maintenance window, replacing any existing window of these machines
    Schedule {
        /// HOSTNAME/IP, or the id of an agent
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
        /// Time until the window starts
        #[arg(long, value_name = "DURATION", default_value = "0secs",
              value_parser = protocol::duration_text::parse)]
        start_in: Duration,
        /// Start of the window, such as '2026-11-20 22:00' (UTC) or 2026-11-20T22:00+01:00
        #[arg(long, value_name = "TIME", conflicts_with = "start_in", value_parser = since_epoch)]
        start_at: Option<Duration>,
        /// Length of the window [default: unbounded]
        #[arg(long, value_name = "DURATION", value_parser = protocol::duration_text::parse)]
        duration: Option<Duration>,
    },
    /// Remove machines that are not down from the schedule
    Cancel {
        /// HOSTNAME/IP, or the id of an agent
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
    },
    /// Mark scheduled machines down: their tasks stop, jobs are requeued, and agents other than managed nodes are shut down
    Start {
        /// HOSTNAME/IP, or the id of an agent
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
    },
    /// Mark machines up and remove them from the schedule
    Stop {
        /// HOSTNAME/IP, or the id of a managed node's agent
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
    },
}

#[derive(Debug, PartialEq, Serialize)]
struct MachineRow {
    hostname: String,
    ip: String,
    mode: &'static str,
    /// Nanoseconds since the epoch.
    start: i64,
    duration: Option<i64>,
    accepted: usize,
    declined: usize,
}

impl Row for MachineRow {
    const HEADINGS: &'static [&'static str] =
        &["HOST", "IP", "MODE", "START", "DURATION", "ACCEPTED", "DECLINED"];

    fn cells(&self) -> Vec<String> {
        let duration = |ns: i64| protocol::duration_text::format(nanoseconds(ns));
        vec![
            or_dash(&self.hostname),
            or_dash(&self.ip),
            self.mode.into(),
            moment_text(Time(u64::try_from(self.start / 1_000_000).unwrap_or_default())),
            self.duration.map_or_else(|| "-".into(), duration),
            self.accepted.to_string(),
            self.declined.to_string(),
        ]
    }
}

impl Maintenance {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let rows = block_on(async {
            change(&leader, self.verb).await?;
            machines(&leader).await
        })
        .context("maintenance command failed")?;
        table::print(&rows, self.json).context("cannot print machines")?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn change(leader: &Leader, verb: Verb) -> anyhow::Result<()> {
    let call = match verb {
        Verb::Show => return Ok(()),
        Verb::Schedule { machines, start_in, start_at, duration } => {
            let machine_ids = resolve(leader, &machines).await?;
            warn_about_unknown(leader, &machine_ids).await;
            let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
            let start = start_at.unwrap_or(now + start_in);
            if start < now {
                say("warning: the window starts in the past");
            }
            let window = Window { unavailability: unavailability(start, duration)?, machine_ids };
            return reschedule(leader, |schedule| {
                let mut schedule = without(schedule, &window.machine_ids);
                schedule.windows.push(window.clone());
                schedule
            })
            .await;
        }
        Verb::Cancel { machines } => {
            let machines = resolve(leader, &machines).await?;
            return reschedule(leader, |schedule| without(schedule, &machines)).await;
        }
        Verb::Start { machines } => {
            let start = StartMaintenance { machines: resolve(leader, &machines).await? };
            warn_about_unknown(leader, &start.machines).await;
            warn_about_tasks(leader, &start.machines).await;
            let call = of_type(Type::StartMaintenance);
            Call { start_maintenance: Some(start), ..call }
        }
        Verb::Stop { machines } => {
            let stop = StopMaintenance { machines: resolve(leader, &machines).await? };
            let call = of_type(Type::StopMaintenance);
            Call { stop_maintenance: Some(stop), ..call }
        }
    };
    Ok(leader.change(&call).await?)
}

fn of_type(r#type: Type) -> Call {
    Call { r#type: Some(r#type.into()), ..Call::default() }
}

/// Updates the schedule. The API replaces it as a whole, so existing windows are read and kept.
async fn reschedule(leader: &Leader, next: impl Fn(Schedule) -> Schedule) -> anyhow::Result<()> {
    let update = |current: Response| {
        let update = Some(UpdateMaintenanceSchedule { schedule: next(schedule(current)) });
        let call = of_type(Type::UpdateMaintenanceSchedule);
        Call { update_maintenance_schedule: update, ..call }
    };
    Ok(leader.replace(Type::GetMaintenanceSchedule, update).await?)
}

fn schedule(reply: Response) -> Schedule {
    reply.get_maintenance_schedule.unwrap_or_default().schedule
}

/// Removes machines from a schedule, and any window that becomes empty.
fn without(mut schedule: Schedule, machines: &[MachineId]) -> Schedule {
    for window in &mut schedule.windows {
        window.machine_ids.retain(|id| !machines.iter().any(|other| key(other) == key(id)));
    }
    schedule.windows.retain(|window| !window.machine_ids.is_empty());
    schedule
}

/// Returns a machine's identity, as masters compare it.
fn key(id: &MachineId) -> (String, String) {
    (id.hostname().to_lowercase(), id.ip().to_owned())
}

fn since_epoch(text: &str) -> Result<Duration, String> {
    protocol::time_text::parse(text, SystemTime::now()).map(|time| time.since_epoch)
}

/// Warns about machines without an agent, because maintenance of a misspelled machine stops nothing.
async fn warn_about_unknown(leader: &Leader, machines: &[MachineId]) {
    let Ok(response) = leader.operate(Type::GetAgents).await else { return };
    let agents = response.get_agents.unwrap_or_default().agents;
    let known = agents.iter().filter_map(|it| machine_of(it, &it.agent_info.id.as_ref()?.value));
    let known: Vec<_> = known.map(|machine| key(&machine)).collect();
    for (hostname, ip) in machines.iter().map(key).filter(|it| !known.contains(it)) {
        let similar = known.iter().find(|it| it.0 == hostname || it.1 == ip);
        let tip = similar.map_or_default(|it| format!("; did you mean {}/{}?", it.0, it.1));
        say(&format!("warning: no registered agent matches {hostname}/{ip}{tip}"));
    }
}

/// Warns about the tasks that stop when these machines go down.
async fn warn_about_tasks(leader: &Leader, machines: &[MachineId]) {
    let Ok(response) = leader.operate(Type::GetAgents).await else { return };
    for agent in response
        .get_agents
        .unwrap_or_default()
        .agents
        .iter()
        .filter(|agent| !agent.allocated_resources.is_empty())
    {
        let own = agent.agent_info.id.as_ref().and_then(|id| machine_of(agent, &id.value));
        if own.is_some_and(|own| machines.iter().any(|machine| key(machine) == key(&own))) {
            say(&format!(
                "warning: {} still runs tasks; they stop, jobs are requeued, and services with volumes wait for `maintenance stop`",
                agent.agent_info.hostname
            ));
        }
    }
}

fn unavailability(start: Duration, duration: Option<Duration>) -> anyhow::Result<Unavailability> {
    let nanoseconds =
        |it: Duration| i64::try_from(it.as_nanos()).context("the time is out of range");
    let duration = duration.map(nanoseconds).transpose()?;
    Ok(Unavailability {
        start: TimeInfo { nanoseconds: nanoseconds(start)? },
        duration: duration.map(|nanoseconds| DurationInfo { nanoseconds }),
    })
}

/// Resolves `HOSTNAME/IP` pairs and agent names to machines.
async fn resolve(leader: &Leader, names: &[String]) -> anyhow::Result<Vec<MachineId>> {
    let mut machines = Vec::new();
    for name in names {
        machines.push(match name.split_once('/') {
            Some((hostname, ip)) => machine(hostname, ip),
            None => of_agent(leader, &leader.agent_id(name).await?).await?,
        });
    }
    Ok(machines)
}

/// Returns the machine of an agent. A new leader knows its address only after it has reregistered.
async fn of_agent(leader: &Leader, id: &str) -> anyhow::Result<MachineId> {
    let deadline = Instant::now() + REREGISTRATION_TIMEOUT;
    loop {
        let agents = leader.agents_with_ids(&[id]).await?;
        if let Some(machine) = agents.agents.iter().find_map(|agent| machine_of(agent, id)) {
            return Ok(machine);
        }
        let mut awaited = agents.recovered_agents.iter().filter_map(|it| it.id.as_ref());
        if !awaited.any(|it| it.value == id) {
            bail!("'{id}' is neither HOSTNAME/IP nor the id of a registered agent");
        }
        if Instant::now() >= deadline {
            bail!("agent {id} has not reregistered with the new leader: use its HOSTNAME/IP");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn machine(hostname: &str, ip: &str) -> MachineId {
    let known = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    MachineId { hostname: known(hostname), ip: known(ip) }
}

/// Returns the agent's machine if the agent has this id.
fn machine_of(agent: &Agent, id: &str) -> Option<MachineId> {
    agent.agent_info.id.as_ref().filter(|it| it.value == id)?;
    // The pid has the form slave(1)@ip:port.
    let (_, address) = agent.pid().split_once('@')?;
    let (ip, _) = protocol::address::split(address)?;
    Some(machine(&agent.agent_info.hostname, ip))
}

/// Lists the machines in the schedule.
async fn machines(leader: &Leader) -> anyhow::Result<Vec<MachineRow>> {
    let status = leader.operate(Type::GetMaintenanceStatus).await?;
    let status = status.get_maintenance_status.unwrap_or_default().status;
    let mut responses = BTreeMap::new();
    for draining in &status.draining_machines {
        use protocol::v1::allocator::inverse_offer_status::Status;
        let count = |wanted| draining.statuses.iter().filter(|it| it.status() == wanted).count();
        responses.insert(key(&draining.id), (count(Status::Accept), count(Status::Decline)));
    }
    let mut rows = Vec::new();
    for window in schedule(leader.operate(Type::GetMaintenanceSchedule).await?).windows {
        for id in window.machine_ids {
            let counts = responses.get(&key(&id));
            let (accepted, declined) = counts.copied().unwrap_or_default();
            rows.push(MachineRow {
                mode: if counts.is_some() { "DRAINING" } else { "DOWN" },
                start: window.unavailability.start.nanoseconds,
                duration: window.unavailability.duration.map(|it| it.nanoseconds),
                hostname: id.hostname.unwrap_or_default(),
                ip: id.ip.unwrap_or_default(),
                accepted,
                declined,
            });
        }
    }
    Ok(rows)
}

fn nanoseconds(ns: i64) -> Duration {
    Duration::from_nanos(u64::try_from(ns).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancel_ignores_case_and_removes_empty_windows() {
        let window = |ids: &[(&str, &str)]| Window {
            machine_ids: ids.iter().map(|(hostname, ip)| machine(hostname, ip)).collect(),
            ..Window::default()
        };
        let windows = vec![window(&[("a", "10.0.0.1")]), window(&[("b", ""), ("A", "10.0.0.2")])];
        let left = without(Schedule { windows }, &[machine("A", "10.0.0.1"), machine("B", "")]);
        assert_eq!(left.windows, [window(&[("A", "10.0.0.2")])]);
    }

    #[test]
    fn machine_is_derived_from_the_agents_pid() {
        let mut agent = Agent { pid: Some("slave(1)@10.0.0.7:5051".into()), ..Agent::default() };
        agent.agent_info.id = Some("c-S1".into());
        agent.agent_info.hostname = "h".into();
        assert_eq!(machine_of(&agent, "c-S1"), Some(machine("h", "10.0.0.7")));
        assert_eq!(machine_of(&agent, "c-S2"), None);
    }
}
