//! `mesolith webhook`: chooses where failed runs and deployments are reported.

use std::fmt;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use platform_state::webhooks::Kind;
use routes::types::{self, ChangeWebhookHosts, SetWebhook, Webhooks};
use serde::Serialize;
use tokio::time::{Duration, Instant, sleep};

use super::details::section;
use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row, or_dash};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long `test` waits. It exceeds the timeout of a delivery.
const TEST_TIMEOUT: Duration = Duration::from_secs(15);

const EXAMPLES: &str = "\
Examples:
  mesolith webhook allow hooks.example.com
  mesolith webhook set ops https://hooks.example.com/T0/B1
  mesolith webhook test ops
  mesolith webhook list";

/// Report failed or missed runs and failed deployments to a URL
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Webhook {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create or change a webhook
    #[command(visible_alias = "add")]
    Set {
        /// Webhook name. NAMESPACE.NAME reports only that namespace's services and jobs
        name: String,

        /// HTTP or HTTPS URL that receives a POST with JSON; its host must be allowed
        url: String,

        /// Report only this; repeatable [default: all but run-succeeded and those of conditions]
        #[arg(long, value_name = "KIND", value_delimiter = ',',
              value_parser = Kind::SELECTABLE.map(Kind::as_str))]
        on: Vec<String>,

        /// Report only this job, or those that start like `nightly*`; repeatable
        #[arg(long, value_name = "JOB")]
        job: Vec<String>,

        /// Report only this service, or those that start like `/shop/*`; repeatable
        #[arg(long, value_name = "ID")]
        service: Vec<String>,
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
                Verb::Set { name, url, on, job, service } => {
                    let services =
                        service.iter().map(|it| format!("/{}", it.trim_start_matches('/')));
                    let body = SetWebhook {
                        url,
                        kinds: on,
                        workloads: job.into_iter().chain(services).collect(),
                    };
                    let set = leader.call(routes::SET_WEBHOOK.at(&name).with(&body)).await;
                    set.context("cannot set the webhook")?;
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

async fn change_hosts(
    leader: &Leader,
    allow: Vec<String>,
    revoke: Vec<String>,
) -> anyhow::Result<()> {
    leader.call(routes::CHANGE_WEBHOOK_HOSTS.with(&ChangeWebhookHosts { allow, revoke })).await
}

async fn test(leader: &Leader, name: &str) -> anyhow::Result<()> {
    let find = async || -> anyhow::Result<Option<types::Webhook>> {
        let all = leader.call(routes::WEBHOOKS).await?;
        Ok(all.webhooks.into_iter().find(|it| it.name == name))
    };
    let before = find().await?.unwrap_or_default();
    leader.call(routes::TEST_WEBHOOK.at(name)).await?;
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let now = find().await?.context("the webhook was removed")?;
        if now.pending == 0 || now.delivered > before.delivered + before.pending as u64 {
            say(&format!("delivered to {}", now.origin));
            return Ok(());
        }
        if now.failure.is_some() && now.failure != before.failure || Instant::now() >= deadline {
            let cause = now.failure.as_deref().unwrap_or("earlier notifications are ahead of it");
            bail!("{cause}; it stays queued, and is retried");
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[derive(Serialize)]
struct Report(Webhooks);

impl Row for types::Webhook {
    const HEADINGS: &'static [&'static str] =
        &["WEBHOOK", "TO", "ON", "FOR", "DELIVERED", "PENDING", "DROPPED", "FAILURE"];

    fn cells(&self) -> Vec<String> {
        let list = |it: &[String]| if it.is_empty() { "all".into() } else { it.join(",") };
        vec![
            self.name.clone(),
            self.origin.clone(),
            list(&self.kinds),
            list(&self.workloads),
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
