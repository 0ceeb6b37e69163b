//! Makes explicit what a project implies: names, the default network, dependencies and inherited variables.

use super::SECTIONS;
use super::documents::Loader;
use crate::node::{Node, Result, Value};
use crate::syntax::dotenv::Variables;
use crate::syntax::growth::Growth;
use crate::syntax::paths::clean;

pub(super) fn normalize(
    model: &mut Node,
    variables: &Variables,
    growth: &mut Growth,
) -> Result<()> {
    for (_, service) in model.entries_of_mut("services") {
        inherit(service, "environment", variables, growth)?;
        add_dependencies(service);
        add_defaults(service, growth)?;
        if let Some(build) = service.get_mut("build") {
            inherit(build, "args", variables, growth)?;
            build.entry("args").make_map().retain(|_, it| !it.is_null());
            if build.get("dockerfile").or(build.get("dockerfile_inline")).is_none() {
                *build.entry("dockerfile") = build.place.text("Dockerfile");
            }
            sort(build, "extra_hosts");
        }
    }
    model.entry("networks").entry("default");
    let project = model.str_of("name").to_owned();
    for section in SECTIONS {
        for (key, it) in model.entries_of_mut(section).filter(|(_, it)| it.get("name").is_none()) {
            let name = if it.is_set("external") { key.clone() } else { format!("{project}_{key}") };
            growth.add(name.len(), &it.place)?;
            *it.entry("name") = it.place.text(name);
        }
    }
    Ok(())
}

/// Gives the variables without a value that of the environment.
fn inherit(owner: &mut Node, key: &str, variables: &Variables, growth: &mut Growth) -> Result<()> {
    for (name, it) in owner.entries_of_mut(key).filter(|(_, it)| it.is_null()) {
        it.value = variables.get(name).cloned().map_or(Value::Null, Value::Text);
        growth.add_node(it)?;
    }
    Ok(())
}

fn items_mut<'a>(owner: &'a mut Node, key: &str) -> &'a mut [Node] {
    match owner.get_mut(key) {
        Some(Node { value: Value::List(items), .. }) => items,
        _ => &mut [],
    }
}

fn sort(owner: &mut Node, key: &str) {
    items_mut(owner, key).sort_by(|first, second| first.as_str().cmp(second.as_str()));
}

fn add_defaults(service: &mut Node, growth: &mut Growth) -> Result<()> {
    if ["networks", "network_mode", "provider"].iter().all(|it| service.get(it).is_none()) {
        service.entry("networks").entry("default");
    }
    if service.str_of("pull_policy") == "if_not_present" {
        service.entry("pull_policy").value = Value::Text("missing".into());
    }
    service.remove("pull_refresh_after");
    sort(service, "extra_hosts");
    for mount in items_mut(service, "volumes") {
        mount.entry("target").value = Value::Text(clean(mount.str_of("target")));
    }
    for secret in items_mut(service, "secrets").iter_mut().filter(|it| it.get("target").is_none()) {
        *secret.entry("target") =
            secret.place.text(format!("/run/secrets/{}", secret.str_of("source")));
    }
    if let Some(image) = service.get("image").cloned() {
        for hook in
            items_mut(service, "pre_start").iter_mut().filter(|it| it.get("image").is_none())
        {
            growth.add_node(&image)?;
            *hook.entry("image") = image.clone();
        }
    }
    if let Some(scale) = service.get("scale").cloned()
        && let Some(deploy) = service.get_mut("deploy").filter(|it| it.get("replicas").is_none())
    {
        *deploy.entry("replicas") = scale;
    }
    Ok(())
}

/// Adds the services that other keys refer to.
fn add_dependencies(service: &mut Node) {
    let first = |it: &Node| it.as_str().split(':').next().unwrap_or_default().to_owned();
    let mut implied: Vec<_> =
        service.items_of("links").iter().map(|it| (first(it), it.place.clone(), true)).collect();
    for it in ["network_mode", "ipc", "pid", "uts"].iter().filter_map(|key| service.get(key)) {
        implied.extend(
            it.as_str().strip_prefix("service:").map(|name| (name.into(), it.place.clone(), true)),
        );
    }
    let sources =
        service.items_of("volumes_from").iter().filter(|it| !it.as_str().starts_with("container:"));
    implied.extend(sources.map(|it| (first(it), it.place.clone(), false)));
    for (name, place, restarts) in implied {
        let dependency = place.map([
            ("condition", place.text("service_started")),
            ("restart", place.plain(restarts)),
            ("required", place.plain(true)),
        ]);
        service.entry("depends_on").make_map().entry(name).or_insert(dependency);
    }
}

/// Adds the contents of `env_file` and `label_file` to each service.
pub(super) fn read_files(
    model: &mut Node,
    loader: &mut Loader<'_>,
    variables: &Variables,
) -> Result<()> {
    for (_, service) in model.entries_of_mut("services") {
        if let Some(files) = service.remove("env_file") {
            let own = |name: &str| service.get("environment")?.get(name).filter(|it| !it.is_null());
            let outer = |name: &str| {
                variables.get(name).map(String::as_str).or_else(|| own(name).map(Node::as_str))
            };
            let mut found = Variables::new();
            for file in files.items() {
                let path = file.str_of("path");
                if file.get("required").is_none() || loader.is_file(path) {
                    loader.env_file(
                        (path, &file.place),
                        file.get("format").is_some(),
                        &outer,
                        &mut found,
                    )?;
                }
            }
            add_absent(service.entry("environment"), found, &files, &mut loader.growth)?;
        }
        if let Some(files) = service.get("label_file").cloned() {
            let mut found = Variables::new();
            for file in files.items() {
                loader.env_file((file.as_str(), &file.place), false, &|_| None, &mut found)?;
            }
            add_absent(service.entry("labels"), found, &files, &mut loader.growth)?;
        }
    }
    Ok(())
}

fn add_absent(
    mapping: &mut Node,
    found: Variables,
    origin: &Node,
    growth: &mut Growth,
) -> Result<()> {
    let entries = mapping.make_map();
    for (name, value) in found {
        // The loader has counted the name and the value.
        growth.add(size_of::<(String, Node)>(), &origin.place)?;
        entries.entry(name).or_insert_with(|| origin.place.text(value));
    }
    Ok(())
}
