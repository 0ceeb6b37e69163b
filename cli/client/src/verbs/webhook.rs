//! `mesolith webhook`: chooses where outages and failures are reported.

use std::fmt;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use platform_state::webhooks::{Format, Hosts, Kind, entry_of};
use routes::types::{self, ChangeWebhookHosts, SetWebhook, Webhooks};
use serde::Serialize;
use tokio::time::{Duration, Instant};

use super::details::section;
use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row, or_dash};

/// How long `test` waits. It exceeds the timeout of a delivery.
const PASSING_TIMEOUT: Duration = Duration::from_secs(2);
const TEST_TIMEOUT: Duration = Duration::from_secs(15);

const EXAMPLES: &str = "\
Examples:
  mesolith webhook setup ops https://hooks.slack.com/services/T0/B1/KEY --format slack
  mesolith webhook setup phone https://ntfy.sh/TOPIC --format ntfy --heartbeat https://hc-ping.com/KEY
  mesolith webhook setup pager http://10.0.0.5:9093 --format alertmanager
  mesolith webhook set jobs https://hooks.example.com/jobs --on run-failed
  mesolith webhook list";

/// Report outages, failed runs and failed deployments to chat, ntfy, Alertmanager or any URL
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Webhook {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

/// The flags that `setup` and `set` share.
#[derive(Debug, Args)]
struct Settings {
    /// Webhook name. NAMESPACE.NAME reports only that namespace's services and jobs
    name: String,

    /// HTTP or HTTPS URL of the receiver
    url: String,

    /// Report only this; repeatable [default: outage-began and outage-ended; for `set` with the
    /// format json, the failed, missed and skipped runs, deployments and backups]
    #[arg(long, value_name = "KIND", value_delimiter = ',',
          value_parser = Kind::SELECTABLE.map(Kind::as_str))]
    on: Vec<String>,

    /// Report only this job, or those that start like `nightly*`; repeatable
    #[arg(long, value_name = "JOB")]
    job: Vec<String>,

    /// Report only this service, or those that start like `/shop/*`; repeatable
    #[arg(long, value_name = "ID")]
    service: Vec<String>,

    /// URL of the web UI for the links in notifications [default: the leader's]
    #[arg(long, value_name = "URL")]
    link: Option<String>,
}

#[derive(Debug, Args)]
struct Setup {
    #[command(flatten)]
    settings: Settings,

    /// Kind of the receiver; slack also suits Mattermost and other compatible servers
    #[arg(long, value_parser = [Format::Slack, Format::Ntfy, Format::Alertmanager, Format::Json].map(Format::as_str))]
    format: String,

    /// Also request this URL every minute, as the webhook NAME-heartbeat, so that its monitor
    /// notices when the whole cluster is down
    #[arg(long, value_name = "URL")]
    heartbeat: Option<String>,

    /// Also allow this private address, to which a URL's name resolves; repeatable
    #[arg(long, value_name = "HOST")]
    allow: Vec<String>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Report outages to a receiver: allow its host, set the webhook, and send a test
    Setup(Setup),
    /// Create or change a webhook, whose host must be allowed
    #[command(visible_alias = "add")]
    Set {
        #[command(flatten)]
        settings: Settings,

        /// Kind of the receiver [default: json]
        #[arg(long, value_parser = Format::ALL.map(Format::as_str))]
        format: Option<String>,
    },
    /// Send a test notification, and wait for its delivery
    Test {
        /// Webhook name
        name: String,
    },
    /// List the webhooks with their undelivered notifications, and the allowed hosts
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Remove a webhook, and discard its undelivered notifications
    #[command(visible_alias = "rm")]
    Remove {
        /// Webhook name
        name: String,
    },
    /// Let webhooks call hosts. A name that resolves to a private address needs that address too
    Allow {
        /// Name, *.DOMAIN or address, each with an optional port, or a network such as 10.0.0.0/8
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
    },
    /// Undo `allow`. Notifications for the hosts stay queued
    Revoke {
        /// A host as `list` shows it
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
    },
}

impl Webhook {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Setup(setup) => setup.run(leader).await?,
                Verb::Set { settings, format } => {
                    set(leader, &settings.name, &settings.body(format)).await?;
                }
                Verb::Test { name } => {
                    test(leader, &name).await.context("cannot deliver a test notification")?;
                }
                Verb::List { json } => {
                    let report =
                        leader.call(routes::WEBHOOKS).await.context("cannot list webhooks")?;
                    table::print_report(&Report(report), json.is_set)?;
                }
                Verb::Remove { name } => {
                    let removed = leader.call(routes::REMOVE_WEBHOOK.at(&name)).await;
                    removed.context("cannot remove the webhook")?;
                }
                Verb::Allow { hosts } => {
                    change_hosts(leader, hosts, Vec::new())
                        .await
                        .context("cannot allow the hosts")?;
                }
                Verb::Revoke { hosts } => {
                    change_hosts(leader, Vec::new(), hosts)
                        .await
                        .context("cannot revoke the hosts")?;
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

impl Settings {
    fn body(&self, format: Option<String>) -> SetWebhook {
        let services = self.service.iter().map(|it| format!("/{}", it.trim_start_matches('/')));
        SetWebhook {
            url: self.url.clone(),
            kinds: self.on.clone(),
            workloads: self.job.iter().cloned().chain(services).collect(),
            format,
            link: self.link.clone(),
        }
    }
}

impl Setup {
    async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        let mut body = self.settings.body(Some(self.format));
        if body.kinds.is_empty() {
            body.kinds.extend(Kind::OF_OUTAGES.map(|kind| kind.as_str().to_owned()));
        }
        let mut webhooks = vec![(self.settings.name.clone(), body)];
        webhooks.extend(self.heartbeat.map(|url| {
            let (format, name) = (Some(Format::Heartbeat.as_str().to_owned()), &self.settings.name);
            let (kinds, workloads) = (Vec::new(), Vec::new());
            (format!("{name}-heartbeat"), SetWebhook { url, kinds, workloads, format, link: None })
        }));
        let listed = leader.call(routes::WEBHOOKS).await.context("cannot list webhooks")?;
        // Only an administrator sees the hosts. For any other client, `set` names the remedy.
        let known = listed.hosts.and_then(|hosts| Hosts::default().changed(&hosts, &[]).ok());
        let mut hosts = self.allow;
        for (name, body) in &webhooks {
            let entry = entry_of(&body.url).with_context(|| {
                format!(
                    "cannot set the webhook {name}: its URL must start with http:// or https://"
                )
            })?;
            let is_missing = known.as_ref().is_some_and(|it| it.check_url(&body.url).is_err());
            hosts.extend((is_missing && !hosts.contains(&entry)).then_some(entry));
        }
        if !hosts.is_empty() {
            let list = hosts.join(", ");
            change_hosts(leader, hosts, Vec::new()).await.context("cannot allow the hosts")?;
            say(&format!("allowed {list}"));
        }
        for (name, body) in &webhooks {
            set(leader, name, body).await?;
        }
        for (name, _) in &webhooks {
            let tested = test(leader, name).await;
            tested
                .with_context(|| format!("the webhook {name} is set, but cannot deliver a test"))?;
        }
        Ok(())
    }
}

async fn set(leader: &Leader, name: &str, body: &SetWebhook) -> anyhow::Result<()> {
    leader.call(routes::SET_WEBHOOK.at(name).with(body)).await.context("cannot set the webhook")
}

async fn change_hosts(
    leader: &Leader,
    allow: Vec<String>,
    revoke: Vec<String>,
) -> anyhow::Result<()> {
    leader.call(routes::CHANGE_WEBHOOK_HOSTS.with(&ChangeWebhookHosts { allow, revoke })).await
}

async fn test(leader: &Leader, name: &str) -> anyhow::Result<()> {
    let find = |all: Webhooks| all.webhooks.into_iter().find(|it| it.name == name);
    let before = find(leader.call(routes::WEBHOOKS).await?).unwrap_or_default();
    leader.call(routes::TEST_WEBHOOK.at(name)).await?;
    let mut deadline = Instant::now() + TEST_TIMEOUT;
    let tests = |webhook: &types::Webhook| webhook.pending_tests.unwrap_or(webhook.pending);
    let mut watch = leader.watch(routes::WEBHOOKS);
    loop {
        let now = find(watch.next_until(deadline).await?).context("the webhook was removed")?;
        if tests(&now) <= tests(&before) && now.delivered > before.delivered || now.pending == 0 {
            say(&format!("delivered to {}", now.origin));
            return Ok(());
        }
        // The failure can be that of an earlier notification, which the test then passes.
        if now.failure.is_some() && now.failure != before.failure {
            deadline = deadline.min(Instant::now() + PASSING_TIMEOUT);
        }
        if Instant::now() >= deadline {
            let cause = now.failure.as_deref().unwrap_or("earlier notifications are ahead of it");
            bail!("{cause}; it stays queued, and is retried");
        }
    }
}

#[derive(Serialize)]
struct Report(Webhooks);

impl Row for types::Webhook {
    const HEADINGS: &'static [&'static str] =
        &["WEBHOOK", "TO", "FORMAT", "ON", "FOR", "DELIVERED", "PENDING", "DROPPED", "FAILURE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.origin.clone(),
            if self.format.is_empty() { Format::Json.as_str().into() } else { self.format.clone() },
            match &self.kinds[..] {
                [] if self.format == Format::Heartbeat.as_str() => or_dash(""),
                [] => "default".into(),
                kinds => kinds.join(","),
            },
            if self.workloads.is_empty() { "all".into() } else { self.workloads.join(",") },
            self.delivered.to_string(),
            self.pending.to_string(),
            self.dropped.to_string(),
            or_dash(self.failure.as_deref().unwrap_or_default()),
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = match &self.0.hosts {
            None => "shown only to administrators".into(),
            Some(hosts) if hosts.is_empty() => "none".into(),
            Some(hosts) => hosts.join(", "),
        };
        write!(f, "Allowed hosts: {hosts}")?;
        section(f, &self.0.webhooks)
    }
}
