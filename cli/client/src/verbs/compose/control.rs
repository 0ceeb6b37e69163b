//! `mesolith compose stop`, `start`, `restart` and `kill`.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use routes::types::{ControlAction, ControlGroup, ServiceState, Started};

use super::leftovers::warn_of_unused_data;
use super::project::ProjectFlags;
use super::up::Timeout;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::service::{DeployFlags, Submission};

/// The services that a command acts on.
#[derive(Debug, Args)]
struct Selection {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    #[command(flatten)]
    timeout: Timeout,
}

/// The flag of every command that stops containers.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct GracePeriod {
    /// Time between the stop signal and SIGKILL, instead of that in the files
    #[arg(long = "timeout", short = 't', value_name = "SECONDS", value_parser = crate::times::seconds)]
    pub(super) seconds: Option<u32>,
}

impl Selection {
    /// Returns the project's group, and the request for the selected services.
    async fn request(
        &self,
        leader: &Leader,
        flags: &ProjectFlags,
        action: ControlAction,
    ) -> anyhow::Result<(String, ControlGroup)> {
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let own = deployed.services.iter().filter(|it| {
            let is_skipped =
                it.step && action == ControlAction::Restart || deployed.is_orphan(&it.id);
            it.state != ServiceState::Removing && !(is_skipped && self.services.is_empty())
        });
        let services: Vec<String> = own.map(|it| it.id.clone()).collect();
        let needs_any = matches!(action, ControlAction::Start | ControlAction::Restart);
        ensure!(!(needs_any && services.is_empty()), "none is deployed; run `mesolith compose up`");
        for job in deployed.jobs.iter().filter(|_| !needs_any) {
            say(&format!(
                "warning: the job {} is not affected; see `mesolith job --help`",
                job.name
            ));
        }
        Ok((deployed.names.group(), ControlGroup { services, action, signal: None, timeout: None }))
    }
}

/// Sends a request and waits for its deployment. Only a restart does not supersede a running one.
pub(super) async fn control(
    leader: &Leader,
    group: &str,
    body: &ControlGroup,
    timeout: Timeout,
) -> anyhow::Result<ExitCode> {
    if body.services.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let flags = DeployFlags {
        dry_run: false,
        force: body.action != ControlAction::Restart,
        wait: timeout.flags(),
    };
    flags.deploy(leader, &[Submission::new(routes::CONTROL_GROUP.at(group).with(body))]).await
}

/// Like [`control`], for services that start again. A replica whose host is full gets a new container.
async fn start(
    leader: &Leader,
    group: &str,
    body: &ControlGroup,
    timeout: Timeout,
) -> anyhow::Result<ExitCode> {
    let code = control(leader, group, body, timeout).await?;
    let ids: Vec<&str> = body.services.iter().map(String::as_str).collect();
    if let Err(error) = warn_of_unused_data(leader, group, &ids).await {
        say(&format!("warning: cannot check for data that the services do not use: {error:#}"));
    }
    Ok(code)
}

/// Stop services, and keep their containers for `start`
#[derive(Debug, Args)]
pub(super) struct Stop {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    grace: GracePeriod,
}

impl Stop {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (group, mut body) = self.selection.request(leader, flags, ControlAction::Stop).await?;
        body.timeout = self.grace.seconds;
        control(leader, &group, &body, self.selection.timeout).await
    }
}

/// Start stopped services and their dependencies, without applying changes of the files
#[derive(Debug, Args)]
pub(super) struct Start {
    #[command(flatten)]
    selection: Selection,
}

impl Start {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (group, body) = self.selection.request(leader, flags, ControlAction::Start).await?;
        start(leader, &group, &body, self.selection.timeout).await
    }
}

/// Stop services at once, or send them another signal
#[derive(Debug, Args)]
pub(super) struct Kill {
    #[command(flatten)]
    selection: Selection,

    /// Name or number of the signal; after any other than SIGKILL, the restart policy applies
    #[arg(long, short, default_value = "SIGKILL")]
    signal: String,
}

impl Kill {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (group, mut body) = self.selection.request(leader, flags, ControlAction::Kill).await?;
        let name = container_model::signal(&self.signal).map(container_model::signal_name);
        body.signal = Some(self.signal);
        // Any other signal changes no definition, so there is no deployment to follow.
        let Some(name) = name.filter(|name| name != "SIGKILL" && !body.services.is_empty()) else {
            return control(leader, &group, &body, self.selection.timeout).await;
        };
        let submission = Submission::new(routes::CONTROL_GROUP.at(&group).with(&body));
        let _: Started = submission.send(leader, true, false).await?;
        say(&format!("sent {name} to {}", body.services.join(", ")));
        Ok(ExitCode::SUCCESS)
    }
}

/// Restart services in their containers, without applying changes of the files
///
/// The replicas of a service restart one after another, or with --timeout all at once.
#[derive(Debug, Args)]
pub(super) struct Restart {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    grace: GracePeriod,
}

impl Restart {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        leader.check_supported().await?;
        let (group, body) = self.selection.request(leader, flags, ControlAction::Restart).await?;
        let timeout = self.selection.timeout;
        if self.grace.seconds.is_some() {
            let stop = ControlGroup {
                action: ControlAction::Stop,
                timeout: self.grace.seconds,
                ..body.clone()
            };
            let code = control(leader, &group, &stop, timeout).await?;
            if code != ExitCode::SUCCESS {
                return Ok(code);
            }
        }
        start(leader, &group, &body, timeout).await
    }
}
