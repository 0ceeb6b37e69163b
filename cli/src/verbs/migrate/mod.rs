//! `mesolith migrate`: checks a Mesos cluster, imports its settings, switches it, or previews an agent's import.

mod daemons;
mod lockouts;
mod members;
mod plan;
mod preflight;
mod registry;
mod settings;
mod survey;
mod switch;
mod work_dir;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{ArgGroup, Args};
use cli_client::client::{Leader, MasterSource, OtherCluster};
use cli_client::say::say;
use cli_client::table;
use cli_client::verbs::{Masters, block_on};

use self::plan::{Plan, Step};
use self::settings::Settings;
use self::survey::Survey;

const EXAMPLES: &str = "\
Every form can be repeated, and only --switch affects Mesos. Masters with --await-switch then adopt the
running tasks of Mesos agents. A Mesolith agent imports its id, reservations and volumes when it
starts on a drained Mesos work directory.

Examples:
  mesolith migrate --from zk://zk1:2181/mesos --preflight
  mesolith migrate --from zk://zk1:2181/mesos --master new1:5050 --switch --save members.json
  mesolith migrate --status members.json --master new1:5050
  mesolith migrate --master new1:5050 --switch-back
  mesolith migrate --from old1:5050 --master new1:5050    # import only the settings
  mesolith migrate --work-dir /var/lib/mesos --dry-run";

/// The path of the operator API that both Mesos and Mesolith serve.
const OPERATOR_API: &str = "/master/api/v1";
const UNREADABLE: &str = "cannot read from Mesos (see --from and --from-credential)";

/// Check a running Mesos cluster, import its quotas, weights and maintenance schedules, and switch it to Mesolith
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group(ArgGroup::new("direction").args(["switch", "switch_back"]).conflicts_with_all(["preflight", "status", "work_dir"])))]
#[command(group(ArgGroup::new("survey").args(["preflight", "switch"])))]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent flag")]
pub(crate) struct Migrate {
    #[command(flatten)]
    masters: Masters,

    /// Comma-separated addresses of the Mesos masters, or their zk:// URL
    #[arg(long, value_name = "HOST:PORT,...", required_unless_present_any = ["work_dir", "status", "switch", "switch_back"])]
    from: Vec<MasterSource>,

    /// Credential file for Mesos; its principal must be allowed to view all roles
    #[arg(long, value_name = "PATH")]
    from_credential: Option<PathBuf>,

    /// Use TLS for Mesos, and verify it against the CA certificates in this PEM file
    #[arg(long, value_name = "PATH")]
    from_ssl_ca_file: Option<PathBuf>,

    /// PEM client certificate for Mesos
    #[arg(long, value_name = "PATH", requires_all = ["from_ssl_ca_file", "from_ssl_key_file"])]
    from_ssl_cert_file: Option<PathBuf>,

    /// PEM private key of that certificate
    #[arg(long, value_name = "PATH", requires = "from_ssl_cert_file")]
    from_ssl_key_file: Option<PathBuf>,

    /// Show what an agent would import from this Mesos work directory, and what blocks it
    #[arg(
        long,
        alias = "work_dir",
        value_name = "DIR",
        conflicts_with = "from",
        requires = "dry_run"
    )]
    work_dir: Option<PathBuf>,

    /// Import nothing, and list the agents, frameworks, tasks, flags and modules of Mesos that block the switch or will
    /// behave differently. Exits with 1 if one blocks it
    #[arg(long, conflicts_with_all = ["work_dir", "overwrite", "status"])]
    preflight: bool,

    /// Run the preflight, import the settings and the marks for gone, drained and deactivated agents, and move the
    /// agents and frameworks to the masters in --master
    #[arg(long)]
    switch: bool,

    /// Move the agents and frameworks back to Mesos, whose masters must be running
    #[arg(long)]
    switch_back: bool,

    /// Switch despite the findings that block it. Without --from, --switch then imports nothing
    #[arg(long, requires = "direction")]
    force: bool,

    /// With --switch-back, when the Mesolith masters are lost: only delete their entry at the zk:// URL in --from
    #[arg(long, requires_all = ["switch_back", "from"], conflicts_with = "dry_run")]
    offline: bool,

    /// With --preflight or --switch, write the connected agents and frameworks to this file, for --status
    #[arg(long, value_name = "PATH", requires = "survey")]
    save: Option<PathBuf>,

    /// List the agents and frameworks in this file of --save that have not connected to Mesolith. Exits with 1 if
    /// there are any
    #[arg(long, value_name = "PATH", conflicts_with_all = ["from", "work_dir", "overwrite"])]
    status: Option<PathBuf>,

    /// Print the plan and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Replace settings that already have a different value in Mesolith
    #[arg(long)]
    overwrite: bool,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Migrate {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match (&self.work_dir, &self.status) {
            (Some(directory), _) => work_dir::preview(directory, self.json.is_set)
                .with_context(|| format!("cannot take over {}", directory.display()))?,
            (None, Some(saved)) => block_on(Box::pin(self.show_status(saved)))?,
            (None, None) if self.preflight => block_on(Box::pin(self.check()))?,
            (None, None) if self.switch => block_on(Box::pin(self.take_over()))?,
            (None, None) if self.switch_back => block_on(Box::pin(self.hand_back()))?,
            (None, None) => block_on(Box::pin(self.import()))?,
        }
        if self.dry_run {
            say("dry run: nothing was changed");
        }
        Ok(ExitCode::SUCCESS)
    }

    fn mesos_access(&self) -> anyhow::Result<&'static OtherCluster> {
        let certificate = self.from_ssl_cert_file.as_deref().zip(self.from_ssl_key_file.as_deref());
        OtherCluster::load(
            self.from_ssl_ca_file.as_deref(),
            certificate,
            self.from_credential.as_deref(),
        )
    }

    async fn check(&self) -> anyhow::Result<()> {
        let survey = Box::pin(self.mesos_access()?.scope(Survey::read(&self.from))).await;
        let survey = survey.context(UNREADABLE)?;
        let findings = survey.findings(None);
        if let Some(path) = &self.save {
            members::save(&survey.members, path)?;
        }
        table::print(&findings, self.json.is_set)?;
        ensure!(
            !findings.iter().any(preflight::Finding::blocks),
            "the findings marked 'blocks' prevent the switch"
        );
        say(
            "nothing blocks the switch; to check a daemon's files, TLS settings and kernel, run --check on its host",
        );
        Ok(())
    }

    async fn show_status(&self, saved: &Path) -> anyhow::Result<()> {
        let missing = members::missing(saved, &self.masters.leader()).await?;
        table::print(&missing, self.json.is_set)?;
        ensure!(
            missing.is_empty(),
            "agents and frameworks that have not arrived: {}",
            missing.len()
        );
        say("all agents and frameworks have arrived");
        Ok(())
    }

    async fn import(&self) -> anyhow::Result<()> {
        Box::pin(self.import_settings(Vec::new())).await?;
        let status = self.masters.leader().takeover().await;
        if status.is_ok_and(|it| matches!(it.state.as_str(), "automatic" | "standby")) {
            say(
                "warning: only --switch imports the marks for gone, drained and deactivated agents",
            );
        }
        Ok(())
    }

    /// Prints the plan, followed by `further` steps of the caller, and applies it.
    async fn import_settings(&self, further: Vec<Step>) -> anyhow::Result<()> {
        let access = self.mesos_access()?;
        let (mesos, leader) = (Leader::new(self.from.clone()), self.masters.leader());
        let source = Box::pin(access.scope(Settings::read(&mesos))).await;
        let source = source.context(UNREADABLE)?;
        let target = Settings::read(&leader).await.context("cannot read from Mesolith")?;
        ensure!(source.leader_id != target.leader_id, "--from and --master name the same cluster");
        // Only Mesolith has this endpoint. Swapped flags must not change the Mesos cluster.
        let (address, response) = leader.get("/ready").await?;
        ensure!(response.status().is_success(), "--master {address} is not a Mesolith master");

        let agents = settings::machines_with_agents(&leader).await?;
        let mut plan = Plan::new(&source, &target, &agents);
        plan.steps.extend(further);
        table::print(&plan.steps, self.json.is_set)?;
        warn_of_scheduled_machines(&source);
        ensure!(
            self.overwrite || !plan.replaces(),
            "nothing was changed: pass --overwrite to apply the steps marked 'replace'"
        );
        if self.dry_run {
            return Ok(());
        }
        plan.apply(&leader).await.context("the import is incomplete, and can be repeated")?;
        say("import complete");
        Ok(())
    }
}

/// Warns about the machines whose agents cannot be drained. A machine that is down has no agents.
fn warn_of_scheduled_machines(mesos: &Settings) {
    let scheduled = mesos.windows.keys().filter(|machine| !mesos.down.contains(*machine));
    let machines: Vec<String> = scheduled.map(ToString::to_string).collect();
    if !machines.is_empty() {
        say(&format!(
            "warning: Mesos and Mesolith reject DRAIN_AGENT for machines in their maintenance schedule; after the \
             import, remove these from the schedule of the masters that will drain them: {}",
            machines.join(", ")
        ));
    }
}
