//! `mesolith compose up`: deploys what has changed.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use compose::{Bundle, Names, Target, Workload};
use futures::{StreamExt, stream};
use platform_state::projects::SOURCE_BYTES_MAX;
use routes::types::{DefineRelease, ReleasePlan, ServiceState};

use super::images::{BuildFlags, Policy};
use super::inspect::{CONCURRENT_READS_MAX, Logs};
use super::leftovers::{warn_of_skipped_edits, warn_of_unused_data};
use super::project::{Deployed, ProjectFlags};
use super::recreate::RecreateFlags;
use super::stack::Stack;
use super::submission::Submission;
use super::waits::{await_removal, wait_until_healthy, warn_of_missing_instances};
use super::{checkout, releases};
use crate::client::Leader;
use crate::say::say;
use crate::verbs::backups::{exposure, unkept};
use crate::verbs::ingress::report::{announce, read_routes};
use crate::verbs::operation;
use crate::verbs::service::{WaitFlags, ensure_allowed};

/// Deploy the services that have changed, and then follow the logs
///
/// The change is one release, which continues after Ctrl-C. It waits for a running step, and then replaces an unfinished release.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Up {
    /// Only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Leave their dependencies as they are
    #[arg(long)]
    no_deps: bool,

    /// Number of instances of a service, instead of that in the files; repeatable
    #[arg(long, value_name = "SERVICE=NUMBER", value_parser = scale)]
    scale: Vec<(String, u32)>,

    /// Exit after the deployment, instead of following the logs
    #[arg(long, short)]
    detach: bool,

    /// Like --detach, but also wait until the unchanged services are healthy, and exit with 1 if canaries wait for promotion
    #[arg(long)]
    wait: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    images: BuildFlags,

    #[command(flatten)]
    recreate: RecreateFlags,

    #[command(flatten)]
    scope: super::scope::ScopeFlags,

    /// Create the external volumes that the project lacks; `down -v` keeps them
    #[arg(long)]
    create_external: bool,

    /// Exit with 0 although a local edit was not deployed over a file that a service has written
    #[arg(long)]
    allow_skipped_edits: bool,

    /// Back up the project's volumes first, for `rollback --with-data`
    #[arg(long)]
    snapshot: bool,

    /// Stop a running step, such as a migration, instead of waiting for it, and drop the releases that wait
    #[arg(long)]
    interrupt: bool,

    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Remove the project's services and jobs that the files lack; their volumes are retained
    #[arg(long)]
    remove_orphans: bool,
}

/// The flag of every command that waits for a deployment.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Timeout {
    /// Exit with 1, and leave the deployment running, once its instances have failed or found no agent for this long
    #[arg(long, value_name = "SECONDS", default_value_t = 180, value_parser = crate::times::seconds)]
    wait_timeout: u32,
}

fn scale(text: &str) -> Result<(String, u32), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, it)| Some((name.into(), it.parse().ok()?)));
    parsed.ok_or("expected SERVICE=NUMBER")
}

impl Timeout {
    pub(super) fn duration(self) -> Duration {
        Duration::from_secs(self.wait_timeout.into())
    }

    pub(super) fn flags(self) -> WaitFlags {
        WaitFlags::for_project(self.duration())
    }
}

/// Encodes the source of a release, unless it is too large to store.
fn encode(source: &Bundle) -> Option<String> {
    let text = serde_json::to_string(source).ok().filter(|text| text.len() <= SOURCE_BYTES_MAX);
    if text.is_none() {
        say(&format!(
            "warning: the files exceed {} MiB, so the web UI cannot show or edit them",
            SOURCE_BYTES_MAX >> 20
        ));
    }
    text
}

impl Up {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let project = flags.load(&self.services)?;
        self.scope.warn();
        let deletions = self.scope.deletions(&project.directory)?;
        let target = Target {
            namespace: flags.namespace.clone(),
            services: self.services.clone(),
            skips_dependencies: self.no_deps,
            creates_external: self.create_external,
            deletes_missing: deletions.clone(),
            scales: self.scale.clone(),
            ..Target::default()
        };
        let policy = Policy { flags: self.images, is_dry_run: self.dry_run };
        let names = Names::new(flags.namespace.as_deref(), &project.name);
        let reads = leader.caching();
        let stack = Stack::prepare(&reads, &project, target, policy).await?;
        // The masters have responded, so their restart must not make the command fail, least of all after its release.
        let [leader, reads] = &[leader.clone(), reads]
            .map(|client| client.with_retry_timeout(operation::OUTAGE_TIMEOUT));
        super::deletions::warn_of_unused(&deletions, &stack.workloads);
        let mut stack = self.recreate.apply(stack, &self.services);
        stack.parameters.push(("checkout", checkout::describe(&project)));
        let source = project.release_source(stack.is_lenient);
        let deployed = Deployed::read(reads, names, Some(project.service_names)).await?;
        let (remove, remove_jobs) = self.obsolete(&stack, &deployed);
        // The files can select nothing, for example through their profiles.
        let is_release = stack.workloads.len() + remove.len() + remove_jobs.len() > 0;
        let request = DefineRelease { remove, remove_jobs, ..DefineRelease::default() };
        let is_atomic = is_release && reads.call(routes::VOLUMES).await?.has_level_8;
        let mut submission =
            Submission { leader, stack: &stack, deployed: &deployed, request, is_atomic };
        let plan = if is_release {
            Box::pin(self.plan(&mut submission)).await?
        } else {
            ReleasePlan::default()
        };
        let (group, services) = (deployed.names.group(), stack.services());
        if self.dry_run {
            if !is_atomic {
                self.scope.apply(leader, &deployed.names, true).await?;
            }
            releases::print_plan(&plan)?;
            return Ok(ExitCode::SUCCESS);
        }
        self.store(&submission).await?;
        let (wait, mut release) = (self.timeout.flags(), None);
        let code = if is_release {
            submission.request.source = encode(&source);
            let started = Box::pin(submission.start(plan, accept)).await?;
            stack.announce_logins();
            // From here on, the leader needs nothing of this client.
            if !started.is_new && started.deployment_id.is_none() {
                say("no changes");
                warn_of_missing_instances(&deployed);
            }
            release = started.release;
            operation::follow_release(leader, &group, &started, wait).await?
        } else {
            say("no changes");
            ExitCode::SUCCESS
        };
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
        self.settle(leader, &deployed, &submission.request.remove, &services).await?;
        if let Some(number) = release.filter(|_| self.wait) {
            releases::ensure_in_place(leader, &group, number).await?;
        }
        self.conclude(leader, deployed, &services).await
    }

    /// Completes the request for the release, and validates it.
    async fn plan(&self, submission: &mut Submission<'_>) -> anyhow::Result<ReleasePlan> {
        let (leader, stack) = (submission.leader, submission.stack);
        (submission.request.snapshot, submission.request.interrupt) =
            (self.snapshot, self.interrupt);
        if submission.is_atomic {
            submission.request.secrets = stack.secret_values();
            submission.request.isolated = self.scope.isolate;
        }
        let plan = if submission.is_atomic || self.dry_run {
            submission.plan().await?
        } else {
            stack.with_new_secrets(leader, submission.plan()).await?
        };
        submission.stack.print_warnings(&plan.plan);
        accept(&plan)?;
        Ok(plan)
    }

    /// Stores what the request for the release does not carry.
    async fn store(&self, submission: &Submission<'_>) -> anyhow::Result<()> {
        let Submission { leader, stack, deployed: Deployed { names, .. }, .. } = *submission;
        if self.snapshot {
            unkept::check_group(leader, &names.group()).await?;
        }
        if submission.is_atomic {
            stack.upload(leader).await?;
        } else {
            stack.store(leader).await?;
            self.scope.apply(leader, names, false).await?;
        }
        Ok(())
    }

    /// Reports what the release has left undone and where it serves, and then follows the logs.
    async fn conclude(
        &self,
        leader: &Leader,
        deployed: Deployed,
        services: &[&Workload],
    ) -> anyhow::Result<ExitCode> {
        let ids: Vec<&str> = services.iter().map(|it| it.id.as_str()).collect();
        let (reads, group) = (&leader.caching(), deployed.names.group());
        let routed = services.iter().filter(|it| !it.template().routes.is_empty());
        let ingress = stream::iter(routed).map(|it| read_routes(reads, &it.id));
        let (is_stale, unused, overviews, exposed) = tokio::join!(
            Box::pin(warn_of_skipped_edits(reads, &group, services)),
            Box::pin(warn_of_unused_data(reads, &group, &ids)),
            Box::pin(ingress.buffered(CONCURRENT_READS_MAX).collect::<Vec<_>>()),
            Box::pin(exposure(reads, &group)),
        );
        overviews.iter().flatten().for_each(announce);
        if let Some(exposed) = exposed {
            say(&format!("warning: {exposed}"));
        }
        let is_stale = unused.and(is_stale)?;
        if is_stale && !self.allow_skipped_edits {
            bail!(
                "the services run, but without some local edits; --allow-skipped-edits accepts that"
            );
        }
        if !self.wait && !self.detach {
            say("following the logs; Ctrl-C leaves the services running");
            return Logs::follow(leader, deployed.names, &self.services).await;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Waits as the flags request: for the removal of the orphans, and until the services are healthy.
    async fn settle(
        &self,
        leader: &Leader,
        deployed: &Deployed,
        dropped: &[String],
        services: &[&Workload],
    ) -> anyhow::Result<()> {
        let earlier = deployed.leaving().filter(|id| self.remove_orphans && deployed.is_orphan(id));
        let leaving: Vec<_> = earlier.chain(dropped.iter().map(String::as_str)).collect();
        await_removal(leader, &leaving, self.timeout.duration()).await?;
        if self.wait {
            wait_until_healthy(leader, services, self.timeout.duration()).await?;
        }
        Ok(())
    }

    /// Returns the services and the jobs to remove: those that have changed their kind, and on request the orphans.
    fn obsolete(&self, stack: &Stack, deployed: &Deployed) -> (Vec<String>, Vec<String>) {
        let names = &deployed.names;
        let is_obsolete = |id: &String| {
            let is_renamed = |it: &Workload| it.replaces(names, id);
            if deployed.is_orphan(id) && !self.remove_orphans {
                say(&format!("warning: the files lack {id}; --remove-orphans removes it"));
            }
            stack.workloads.iter().any(is_renamed) || self.remove_orphans && deployed.is_orphan(id)
        };
        let services = deployed.services.iter().filter(|it| it.state != ServiceState::Removing);
        (
            services.map(|it| it.id.clone()).filter(is_obsolete).collect(),
            deployed.jobs.iter().map(|it| it.name.clone()).filter(is_obsolete).collect(),
        )
    }
}

/// Fails if no agent allows a workload of a plan.
fn accept(plan: &ReleasePlan) -> anyhow::Result<()> {
    ensure_allowed(&plan.plan.services, &plan.jobs)
}
