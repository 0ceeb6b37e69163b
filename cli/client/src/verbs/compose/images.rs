//! `mesolith compose build` and `pull`, and the images of a project: builds and pushes them, and puts their ids into definitions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use compose::{Names, Project, Pulling, Workload};
use images::api::Image;
use images::builder::{Builder, Recipe};
use platform_state::images::{REGISTRY, Reference};
use routes::types::Service;
use scheduler_core::template;

use super::logins;
use super::project::{ProjectFlags, warn};
use super::pulled::Pulled;
use super::tags::Tags;
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::image::{BuilderFlag, checked_name, push};

/// Build the images of the services that have `build`, and push them into the cluster
///
/// No service changes until the next `up`.
#[derive(Debug, Args)]
pub(super) struct Build {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Set a build argument; repeatable
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    arguments: Vec<String>,

    /// Do not use the builder's cache
    #[arg(long)]
    no_cache: bool,

    /// Pull newer versions of the base images
    #[arg(long)]
    pull: bool,

    /// Have the builder print only the image's id
    #[arg(long, short)]
    quiet: bool,

    #[command(flatten)]
    builder: BuilderFlag,
}

/// Pull the services' images on an agent, and record what their tags resolve to
///
/// No service changes until the next `up`, which replaces those whose tag has moved.
#[derive(Debug, Args)]
pub(super) struct Pull {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Print only warnings and errors
    #[arg(long, short)]
    quiet: bool,

    /// Warn of an image that cannot be pulled, and continue
    #[arg(long)]
    ignore_pull_failures: bool,

    /// Skip the services that have `build`
    #[arg(long)]
    ignore_buildable: bool,

    #[command(flatten)]
    login: logins::LoginFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum PullPolicy {
    Always,
    Missing,
}

/// The flags of the commands that deploy images.
#[derive(Clone, Copy, Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct BuildFlags {
    /// Also build the images that the cluster already has
    #[arg(long, conflicts_with = "no_build")]
    build: bool,

    /// Build no image, even if the cluster lacks it
    #[arg(long)]
    no_build: bool,

    /// Whether an earlier step of the same command has provided the images.
    #[arg(skip)]
    is_repeated: bool,

    /// Whether to run `pull` first [default: each service's `pull_policy`]
    #[arg(long, value_name = "POLICY")]
    pull: Option<PullPolicy>,

    /// Do not print which images are pulled
    #[arg(long)]
    quiet_pull: bool,

    #[command(flatten)]
    login: logins::LoginFlags,

    #[command(flatten)]
    builder: BuilderFlag,
}

/// What [`resolve`] may do.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Policy {
    pub(super) flags: BuildFlags,
    pub(super) is_dry_run: bool,
}

impl Policy {
    /// Returns the policy for images that this one has just provided.
    pub(super) fn repeated(self) -> Self {
        let flags = BuildFlags {
            build: false,
            is_repeated: true,
            pull: Some(PullPolicy::Missing),
            ..self.flags
        };
        Self { flags, ..self }
    }
}

/// The images that a project can use.
struct Store<'a> {
    leader: &'a Leader,
    tags: Tags,
    builder: Option<Builder>,
}

impl Build {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let project = flags.load(&self.services)?;
        if let Some(name) = self.services.iter().find(|it| !project.service_names.contains(*it)) {
            bail!("the project has no service '{name}'");
        }
        let (mut builds, warnings) = project.builds();
        warn(&warnings);
        builds.retain(|it| self.services.is_empty() || self.services.contains(&it.service));
        let mut store = Store::read(
            leader,
            &project,
            flags.namespace.as_deref(),
            BuildFlags { builder: self.builder, ..BuildFlags::default() },
        )
        .await?;
        let switches =
            [("--no-cache", self.no_cache), ("--pull", self.pull), ("--quiet", self.quiet)]
                .into_iter()
                .filter(|(_, it)| *it);
        let arguments = self.arguments.iter().map(|it| format!("--build-arg={it}"));
        let extra: Vec<String> = arguments.chain(switches.map(|(flag, _)| flag.into())).collect();
        let mut built = Vec::new();
        for mut build in builds {
            if !built.contains(&build.image) {
                build.flags.extend_from_slice(&extra);
                store.build(&build).await?;
                built.push(build.image);
            }
        }
        if built.is_empty() {
            say("no service has `build`");
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Pull {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (project, namespace) = (flags.load(&self.services)?, flags.namespace.as_deref());
        leader.check_supported().await?;
        let store = Store::read(leader, &project, namespace, BuildFlags::default()).await?;
        let names = Names::new(namespace, &project.name);
        let (mut pulled, mut seen) = (Pulled::read(leader, &names).await?, BTreeSet::new());
        for (key, service) in project.model.entries_of("services") {
            let (name, policy, has_build) = (
                service.str_of("image"),
                service.str_of("pull_policy"),
                service.get("build").is_some(),
            );
            let is_selected = self.services.is_empty() || self.services.iter().any(|it| it == key);
            let is_local = matches!(policy, "never" | "build")
                || policy != "always" && store.find(name).is_some();
            if !is_selected
                || !is_tag(name)
                || is_local
                || has_build && self.ignore_buildable
                || !seen.insert(name)
            {
                continue;
            }
            let mut image = template::Image { name: name.into(), ..template::Image::default() };
            for login in logins::add(leader, &names, vec![&mut image], self.login.stores()).await? {
                login.store(leader).await?;
            }
            match pulled.pull(&image, self.quiet).await {
                Err(error) if has_build || self.ignore_pull_failures => {
                    say(&format!("warning: {error:#}"));
                }
                result => result?,
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns whether a name is a tag in a registry.
fn is_tag(name: &str) -> bool {
    !name.is_empty() && !name.contains('@') && Reference::of_image(name).is_none()
}

/// Pulls the images whose policy demands it, and gives the workloads the digests of all pulls.
async fn follow_tags(
    leader: &Leader,
    names: &Names,
    workloads: &mut [Workload],
    (policy, logins): (Policy, &mut Vec<logins::Pending>),
) -> anyhow::Result<()> {
    let (mut pulled, mut seen) = (Pulled::read(leader, names).await?, BTreeSet::new());
    for image in workloads.iter_mut().filter_map(|it| it.container_mut().image.as_deref()) {
        let is_due = policy.flags.pull.map_or(image.force_pull, |it| it == PullPolicy::Always);
        if !is_due || !is_tag(&image.name) || !seen.insert(image.name.clone()) {
            continue;
        }
        if policy.is_dry_run {
            say(&format!(
                "{} would be pulled, and its services replaced if the tag has moved",
                image.name
            ));
        } else {
            if let Some(index) =
                logins.iter().position(|it| image.pull_secret.as_ref() == Some(&it.name))
            {
                logins.swap_remove(index).store(leader).await?;
            }
            pulled.pull(image, policy.flags.quiet_pull).await?;
        }
    }
    for workload in workloads {
        pulled.apply(workload).await?;
    }
    Ok(())
}

/// Builds what the workloads lack, names each pushed image by its id, and adds the logins for the other images.
/// Returns the logins that no pull has had to store.
pub(super) async fn resolve(
    leader: &Leader,
    project: &Project,
    namespace: Option<&str>,
    workloads: &mut [Workload],
    policy: Policy,
) -> anyhow::Result<Vec<logins::Pending>> {
    let mut store = Store::read(leader, project, namespace, policy.flags).await?;
    let containers = workloads.iter_mut().map(Workload::container_mut);
    let images: Vec<_> =
        containers.filter_map(|container| container.image.as_deref_mut()).collect();
    let (mut built, mut explained) = (BTreeMap::new(), BTreeSet::new());
    for build in project.builds().0 {
        let Some(image) = images.iter().find(|it| it.name == build.image) else { continue };
        if explained.insert(build.image.clone())
            && let Some(reference) =
                Box::pin(store.provide(&build, image.force_pull, policy)).await?
        {
            built.insert(build.image, reference);
        }
    }
    let mut others = Vec::new();
    for image in images {
        let name = image.name.as_str();
        let is_explicit = Reference::of_image(name).is_some();
        let pushed = store.find(name).filter(|_| is_explicit || !image.force_pull);
        let Some(reference) = built.get(name).or(pushed.map(|it| &it.reference)).cloned() else {
            others.push(image);
            continue;
        };
        if !is_explicit && explained.insert(name.to_owned()) {
            say(&format!(
                "{name} is the pushed image {}",
                Reference { id: None, ..Reference::split(&reference) }
            ));
        }
        image.name = reference;
        image.force_pull = false;
    }
    let stores = !policy.is_dry_run && policy.flags.login.stores();
    let names = Names::new(namespace, &project.name);
    let mut pending = logins::add(leader, &names, others, stores).await?;
    for workload in &*workloads {
        workload.check_pull_policy(|name| Reference::of_image(name).is_some())?;
    }
    follow_tags(leader, &names, workloads, (policy, &mut pending)).await?;
    let unbuilt = project.builds().0.into_iter().filter(|it| !built.contains_key(&it.image));
    let unbuilt: Vec<&Image> = unbuilt.filter_map(|it| store.find(&it.image)).collect();
    for workload in workloads.iter_mut().filter(|it| it.kind.is_service()) {
        keep_restored(leader, workload, &unbuilt).await?;
    }
    Ok(pending)
}

/// Keeps the image that a rollback has restored, because the tag still names the one that it undid.
async fn keep_restored(
    leader: &Leader,
    workload: &mut Workload,
    unbuilt: &[&Image],
) -> anyhow::Result<()> {
    let (id, name) = (workload.id.clone(), workload.name.clone());
    let Some(image) = &mut workload.container_mut().image else { return Ok(()) };
    let Some(tagged) =
        unbuilt.iter().find(|it| image.name == it.reference && it.used_by.contains(&id))
    else {
        return Ok(());
    };
    let service: Service = match leader.call(routes::SERVICE.at(&id)).await {
        Err(error) if ServiceError::is_not_found(&error) => return Ok(()),
        found => found?,
    };
    let is_undone = service
        .deployments
        .iter()
        .any(|it| it.rollback_of.is_some() && it.version > tagged.pushed_at);
    let repository = Reference::split(&tagged.reference).repository;
    if let Some(current) = service.summary.image.filter(|it| {
        is_undone && *it != tagged.reference && Reference::split(it).repository == repository
    }) {
        say(&format!(
            "{name} keeps its image, because the latest build was rolled back; pass --build to replace it"
        ));
        image.name = current;
    }
    Ok(())
}

impl<'a> Store<'a> {
    async fn read(
        leader: &'a Leader,
        project: &Project,
        namespace: Option<&str>,
        flags: BuildFlags,
    ) -> anyhow::Result<Self> {
        let tags = Box::pin(Tags::read(leader, project, namespace, flags.no_build)).await?;
        Ok(Self { leader, tags, builder: flags.builder.builder })
    }

    fn find(&self, local: &str) -> Option<&Image> {
        self.tags.find(local)
    }

    /// Builds an image if that is due, and returns its name on the cluster.
    async fn provide(
        &mut self,
        build: &compose::Build,
        is_pulled: bool,
        policy: Policy,
    ) -> anyhow::Result<Option<String>> {
        let (BuildFlags { build: is_requested, no_build, is_repeated, .. }, image) =
            (policy.flags, &build.image);
        let no_build = no_build || is_repeated;
        let is_due = !no_build && (is_requested || build.is_forced);
        let is_stale = !is_due && self.is_stale(image).await?;
        if is_stale {
            say(&format!(
                "warning: the cluster was restored, and runs instances that may be newer than its {image}"
            ));
        }
        if !is_due && (no_build || !is_stale) {
            if let Some(pushed) = self.find(image) {
                self.tags.warn_of_moved(image);
                if pushed.hosts == 0 {
                    say(&format!(
                        "warning: no connected agent has all of {image}; if its hosts are lost, pass --build"
                    ));
                }
                return Ok(None);
            } else if build.pulling != Pulling::Never && (no_build || is_pulled) {
                return Ok(None);
            }
            ensure!(
                !no_build,
                build.place.report("the cluster lacks this image; run `mesolith compose build`")
            );
        }
        if policy.is_dry_run {
            say(&format!("{image} would be built and pushed"));
            let is_new = self.find(image).is_none();
            return Ok(is_new.then_some(format!("{REGISTRY}/{}", self.name_of(build)?)));
        }
        if let Err(error) = self.prepare(build)
            && build.pulling != Pulling::Never
            && !is_requested
        {
            ensure!(
                build.pulling == Pulling::Allowed || policy.flags.pull.is_some() && !build.is_forced,
                build.place.report(format!(
                    "cannot build {image}: {error}; to deploy the registry's image of that name, pass --no-build"
                ))
            );
            say(&format!(
                "warning: {}",
                build.place.report(format!("the agents pull {image} instead: {error}"))
            ));
            return Ok(None);
        }
        self.build(build).await.map(Some)
    }

    /// Returns whether a user of the image has adopted instances. A restore has then set its tag back.
    async fn is_stale(&self, image: &str) -> anyhow::Result<bool> {
        let users = self.find(image).into_iter().flat_map(|it| &it.used_by);
        for id in users.filter(|it| it.starts_with('/')) {
            match self.leader.call(routes::SERVICE.at(id)).await {
                Ok(service) if service.instances.iter().any(|it| it.adopted) => return Ok(true),
                Err(error) if !crate::client::ServiceError::is_not_found(&error) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(false)
    }

    fn name_of(&self, build: &compose::Build) -> anyhow::Result<String> {
        Ok(checked_name(&self.tags.own_name(&build.image), None)
            .map_err(|error| build.place.report(error.to_string()))?)
    }

    /// Checks that the context exists, and returns the builder.
    fn prepare(&mut self, build: &compose::Build) -> anyhow::Result<Builder> {
        let context = Path::new(&build.context);
        ensure!(
            !context.is_absolute() || context.is_dir(),
            "the context {} is no directory",
            build.context
        );
        Ok(*self.builder.insert(self.builder.map_or_else(Builder::find, Ok)?))
    }

    /// Builds an image, pushes it unless the cluster has it, and returns its name with its id.
    async fn build(&mut self, build: &compose::Build) -> anyhow::Result<String> {
        // The cluster can change during a build.
        self.leader.stop_caching();
        let (name, image) = (self.name_of(build)?, &build.image);
        let failed = |error: &dyn std::fmt::Display| build.place.report(error.to_string());
        let builder = self.prepare(build).map_err(|it| failed(&it))?;
        say(&format!("building {image} with {builder}"));
        let compose::Build { context, dockerfile, inline, flags, .. } = build;
        // Another project's build on this host can move the file's name before the export.
        let flags = &[flags.clone(), vec![format!("--tag={image}")]].concat();
        let local = &format!("{REGISTRY}/{name}");
        let recipe = Recipe { name: local, context, dockerfile, inline: inline.as_deref(), flags };
        builder.build(recipe).map_err(|it| failed(&it))?;
        let current = self
            .find(image)
            .filter(|it| it.hosts > 0 && Some(&it.id) == builder.id(local).as_ref());
        if let Some(current) = current {
            say(&format!("{name} is unchanged"));
            return Ok(current.reference.clone());
        }
        let saved = builder.export(local).map_err(|it| failed(&it))?;
        push(self.leader, &name, &saved).await.with_context(|| format!("cannot push {image}"))
    }
}
