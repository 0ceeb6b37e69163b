//! Translates `image` and `pull_policy`, and turns `build` into the arguments of `docker build`.

use scheduler_core::template::Runtime;

use super::application::Target;
use super::context::{Context, Draft};
use crate::load::Project;
use crate::node::{Diagnostic, Diagnostics, Node, Place};

/// The keys of `build` whose value, or each of whose items, is the value of a flag.
#[rustfmt::skip]
const FLAGS: [(&str, &str); 9] = [
    ("target", "target"), ("network", "network"), ("shm_size", "shm-size"), ("cache_from", "cache-from"),
    ("cache_to", "cache-to"), ("ssh", "ssh"), ("tags", "tag"), ("entitlements", "allow"),
    ("no_cache_filter", "no-cache-filter"),
];

/// Whether a registry's image may stand in for a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pulling {
    /// The service has no `image`, or has `pull_policy: never`.
    Never,
    /// Only if the command asks for it. The registry's image can be older than the sources, or a stranger's.
    OnRequest,
    /// Its `pull_policy` asks for it.
    Allowed,
}

/// The `build` of a service.
#[derive(Clone, Debug)]
pub struct Build {
    pub service: String,
    pub place: Place,
    /// The name in the service's definition, and in the builder's store.
    pub image: String,
    /// An absolute path or a URL.
    pub context: String,
    /// Relative to the context.
    pub dockerfile: String,
    /// The text of the Dockerfile, instead of `dockerfile`.
    pub inline: Option<String>,
    /// The other keys, as flags of `docker build`.
    pub flags: Vec<String>,
    /// Whether the service has an `image`.
    pub is_named: bool,
    /// Whether every `up` builds it.
    pub is_forced: bool,
    pub pulling: Pulling,
}

impl Project {
    /// Returns the builds of the enabled services, each after those of its dependencies, and the warnings about them.
    pub fn builds(&self) -> (Vec<Build>, Vec<Diagnostic>) {
        let (target, mut warnings) = (Target::default(), Diagnostics::default());
        let context = Context::new(self, &self.model, &target);
        let all: Vec<String> = context.services.keys().map(|it| (*it).to_owned()).collect();
        let builds = context.in_order(&all).into_iter().filter_map(|name| {
            let service = context.services[name];
            let build = service.get("build").filter(|it| it.is_map())?;
            Some(Build {
                service: name.into(),
                place: build.place.clone(),
                image: image_name(self, name, service),
                context: build.str_of("context").into(),
                dockerfile: build.get("dockerfile").map_or("Dockerfile", Node::as_str).into(),
                inline: build.get("dockerfile_inline").map(|it| it.as_str().into()),
                flags: flags(self, service, build, &mut warnings),
                is_named: !service.str_of("image").is_empty(),
                is_forced: service.str_of("pull_policy") == "build",
                pulling: match (service.str_of("image"), service.str_of("pull_policy")) {
                    ("", _) | (_, "never") => Pulling::Never,
                    (_, "always" | "missing") => Pulling::Allowed,
                    _ => Pulling::OnRequest,
                },
            })
        });
        let builds = builds.collect();
        (builds, warnings.into_vec())
    }
}

fn image_name(project: &Project, name: &str, service: &Node) -> String {
    match service.str_of("image") {
        "" => format!("{}-{name}", project.name).to_ascii_lowercase(),
        given => given.into(),
    }
}

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    draft.take("image");
    let build = draft.take("build");
    if let Some(build) = build {
        draft.take("platform");
        flags(context.project, draft.node, build, &mut context.warnings);
    }
    let policy = draft.take("pull_policy");
    let is_honoured = |it: &Node| match it.as_str() {
        "build" => build.is_some(),
        other => ["always", "missing", "if_not_present", "never"].contains(&other),
    };
    if let Some(it) = policy.filter(|it| !is_honoured(it)) {
        context.warn(it, "ignored: an agent pulls the images that it lacks; use always or missing");
    }
    let never = policy.filter(|it| it.as_str() == "never" && build.is_none() && context.honors(it));
    draft.forbids_pull = never.map(|it| it.place.clone());
    let original = context.target.one_off.as_ref().filter(|it| it.name == draft.name);
    let service = original.map_or(draft.name, |run| &run.service);
    draft.image.name = image_name(context.project, service, draft.node);
    draft.image.runtime = Runtime::Docker;
    draft.image.force_pull = policy.is_some_and(|it| it.as_str() == "always");
    draft.image.privileged = draft.take("privileged").is_some_and(|it| it.as_str() != "false");
}

fn flags(
    project: &Project,
    service: &Node,
    build: &Node,
    warnings: &mut Diagnostics,
) -> Vec<String> {
    let mut all = Vec::new();
    for (key, flag) in FLAGS {
        let Some(node) = build.get(key) else { continue };
        let values = if node.is_scalar() { std::slice::from_ref(node) } else { node.items() };
        all.extend(values.iter().map(|it| format!("--{flag}={}", it.as_str())));
    }
    for (key, flag) in
        [("args", "build-arg"), ("labels", "label"), ("additional_contexts", "build-context")]
    {
        for (name, it) in build.entries_of(key) {
            let other =
                it.as_str().strip_prefix("service:").filter(|_| key == "additional_contexts");
            let other = other.and_then(|it| {
                Some(image_name(project, it, project.model.get("services")?.get(it)?))
            });
            let value = other
                .map_or_else(|| it.as_str().to_owned(), |image| format!("docker-image://{image}"));
            all.push(format!("--{flag}={name}={value}"));
        }
    }
    for (key, flag) in [("no_cache", "--no-cache"), ("pull", "--pull")] {
        all.extend(build.is_set(key).then(|| flag.to_owned()));
    }
    let hosts = build.items_of("extra_hosts").iter();
    all.extend(hosts.map(|it| format!("--add-host={}", it.as_str().replacen('=', ":", 1))));
    for (name, it) in build.entries_of("ulimits") {
        let [soft, hard] = ["soft", "hard"].map(|key| it.get(key).unwrap_or(it).as_str());
        all.push(format!("--ulimit={name}={soft}:{hard}"));
    }
    for it in build.items_of("secrets") {
        let id = it
            .get("target")
            .map_or(it.str_of("source"), Node::as_str)
            .trim_start_matches("/run/secrets/");
        let secret = project.model.get("secrets").and_then(|all| all.get(it.str_of("source")));
        let source =
            |(key, kind)| Some(format!("--secret=id={id},{kind}={}", secret?.get(key)?.as_str()));
        match [("file", "src"), ("environment", "env")].into_iter().find_map(source) {
            Some(flag) => all.push(flag),
            None => warnings
                .push(it.error("ignored: a build needs a secret with `file` or `environment`")),
        }
    }
    let platforms = build.items_of("platforms");
    match (service.get("platform"), platforms) {
        (Some(it), _) | (None, [it]) => all.push(format!("--platform={}", it.as_str())),
        (None, [_, it, ..]) => {
            warnings.push(it.error("ignored: a pushed image has one platform; set `platform`"));
        }
        (None, []) => {}
    }
    let ignored = ["isolation", "privileged", "provenance", "sbom"]
        .into_iter()
        .filter_map(|key| build.get(key));
    for it in ignored {
        warnings.push(it.error("ignored: build the image yourself, and run `mesolith image push`"));
    }
    all
}
