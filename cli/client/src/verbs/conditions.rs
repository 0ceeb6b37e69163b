//! `mesolith conditions`, and the current conditions for other commands.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use platform_state::conditions::Code;
use routes::types::{Condition, ConditionState, ServiceState};

use super::{Masters, block_on};
use crate::client::{Leader, ServiceError, TooOld};
use crate::table::{self, Row, or_dash};

/// List the problems of services, jobs, hosts, certificates and backups
#[derive(Debug, Args)]
pub(crate) struct Conditions {
    /// Also list the conditions that are clearing, and the latest that have ended
    #[arg(long)]
    all: bool,

    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for Condition {
    const HEADINGS: &'static [&'static str] =
        &["CONDITION", "OBJECT", "STATE", "START", "END", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        let time = |text: &Option<String>| {
            or_dash(
                &text
                    .as_deref()
                    .and_then(|text| text.get(..19))
                    .map(|text| format!("{text}Z"))
                    .unwrap_or_default(),
            )
        };
        vec![
            self.code.clone(),
            self.object.clone(),
            self.state.to_string(),
            time(&self.start),
            time(&self.end),
            self.cause.clone(),
        ]
    }
}

impl Conditions {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let listed = block_on(leader.call(routes::CONDITIONS.query("all", &self.all)))
            .context("cannot list the conditions")?;
        table::print(&listed.conditions, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Lists the current conditions, also those of a leader that has no route for them.
pub(super) async fn current(leader: &Leader) -> anyhow::Result<Vec<Condition>> {
    match leader.call(routes::CONDITIONS).await {
        Ok(listed) => Ok(listed.conditions),
        // An earlier release denies the members of a namespace every route that it does not know.
        Err(error) if error.is::<TooOld>() || ServiceError::is_denied(&error) => {
            of_release_0_4(leader).await
        }
        Err(error) => Err(error),
    }
}

fn pending(code: Code, object: &str, host: Option<&String>, cause: String) -> Condition {
    let (kind, code, object) = (code.kind.into(), code.name.into(), object.into());
    Condition {
        code,
        kind,
        object,
        host: host.cloned(),
        cause,
        state: ConditionState::Pending,
        ..Condition::default()
    }
}

/// Collects the problems from the overviews of the features. Still earlier releases lack some of these routes.
async fn of_release_0_4(leader: &Leader) -> anyhow::Result<Vec<Condition>> {
    let services = match leader.call(routes::SERVICES).await {
        Err(error) if error.is::<TooOld>() => Vec::new(),
        listed => listed?.services,
    };
    let mut found = Vec::new();
    for service in services {
        let code = match service.state {
            ServiceState::Down => Code::SERVICE_DOWN,
            ServiceState::Degraded if service.serving < service.desired => Code::SERVICE_DEGRADED,
            ServiceState::Failed => Code::UPDATE_FAILED,
            _ => continue,
        };
        let cause = service
            .reason
            .unwrap_or_else(|| format!("{} of {} serving", service.serving, service.desired));
        found.push(pending(code, &service.id, None, cause));
    }
    for agent in super::agent_list::unreachable_agents(leader).await {
        let (host, cause) = (&agent.hostname, "its agent did not reconnect in time".into());
        found.push(pending(Code::AGENT_UNREACHABLE, host, Some(host), cause));
    }
    for host in leader.call(routes::NETWORK).await.unwrap_or_default().hosts {
        let causes = host.problems.into_iter().skip(usize::from(host.is_silent));
        found.extend(
            causes.map(|cause| pending(Code::NETWORK_FAILING, &host.name, Some(&host.name), cause)),
        );
    }
    for service in leader.call(routes::INGRESS).await.unwrap_or_default().services {
        let host = service.routes.first().map(|route| &route.host);
        found.extend(
            service.failing.map(|cause| pending(Code::REQUESTS_FAILING, &service.id, host, cause)),
        );
    }
    let backups = leader.call(routes::BACKUPS).await.unwrap_or_default();
    let volumes = backups
        .subjects
        .iter()
        .filter(|subject| subject.host.is_some() && !subject.is_excluded)
        .count();
    if !backups.is_enabled && !backups.is_rehearsal && volumes > 0 {
        let cause =
            format!("{volumes} volume(s) get no backups; see `mesolith backup enable --help`");
        found.push(pending(Code::BACKUPS_OFF, "/", None, cause));
    }
    for subject in
        backups.subjects.iter().filter(|subject| backups.is_enabled && subject.is_overdue)
    {
        let cause =
            subject.failure.as_ref().map_or("overdue".into(), |cause| format!("failed: {cause}"));
        found.push(pending(Code::BACKUP_OVERDUE, &subject.name, subject.host.as_ref(), cause));
    }
    Ok(found)
}
