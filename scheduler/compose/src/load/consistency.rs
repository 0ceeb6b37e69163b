//! Checks what involves several keys: references, exclusive settings and cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::SECTIONS;
use crate::node::{Node, Result};

/// The keys of a service that must agree with one below `deploy`.
const SYNONYMS: [(&str, &[&str]); 5] = [
    ("scale", &["replicas"]),
    ("cpus", &["resources", "limits", "cpus"]),
    ("mem_limit", &["resources", "limits", "memory"]),
    ("mem_reservation", &["resources", "reservations", "memory"]),
    ("pids_limit", &["resources", "limits", "pids"]),
];

/// Returns the names in a top-level section that a service uses, each with where it does.
pub(super) fn references<'a>(service: &'a Node, section: &str) -> Vec<(&'a str, &'a Node)> {
    let of_build = service.get("build").map_or(&[][..], |it| it.items_of(section));
    let mounts = service.items_of(section).iter().chain(of_build);
    let mounts = mounts.filter(|it| {
        section != "volumes" || it.str_of("type") == "volume" && it.get("source").is_some()
    });
    mounts.map(|it| (it.str_of("source"), it)).chain(service.entries_of(section)).collect()
}

/// Checks the enabled services. `all` also names the others.
pub(super) fn check(model: &Node, all: &BTreeSet<String>) -> Result<()> {
    for section in SECTIONS.into_iter().chain(["services"]) {
        for (name, it) in model.entries_of(section) {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
            if name.is_empty() || !name.chars().all(is_allowed) {
                return Err(it.error("a name must consist of letters, digits, dots, - and _"));
            }
            check_resource(section, it)?;
        }
    }
    let mut containers = BTreeMap::new();
    for (name, service) in model.entries_of("services") {
        check_references(model, service, all)?;
        check_keys(service)?;
        check_mounts_and_ports(service)?;
        if let Some(own) = service.get("container_name")
            && let Some(other) = containers.insert(own.as_str(), name)
        {
            return Err(own.error(format!("the service '{other}' has the same container name")));
        }
    }
    check_cycles(model)
}

fn check_resource(section: &str, resource: &Node) -> Result<()> {
    let is_external = resource.is_set("external");
    let sources =
        ["file", "environment", "content"].iter().filter_map(|it| resource.get(it)).count();
    match section {
        "volumes" if is_external => {
            match ["driver", "driver_opts", "labels"].iter().find_map(|it| resource.get(it)) {
                Some(other) => Err(other.error("an external volume can only have a name")),
                None => Ok(()),
            }
        }
        "secrets" if resource.get("content").is_some() || sources != 1 && !is_external => {
            Err(resource.error("expected exactly one of `file`, `environment` and `external`"))
        }
        "configs" if sources != 1 && !is_external => Err(resource
            .error("expected exactly one of `file`, `environment`, `content` and `external`")),
        _ => Ok(()),
    }
}

fn check_references(model: &Node, service: &Node, all: &BTreeSet<String>) -> Result<()> {
    let is_defined =
        |section: &str, name: &str| model.get(section).is_some_and(|it| it.get(name).is_some());
    for section in SECTIONS.into_iter().chain(["models"]) {
        if let Some((name, it)) =
            references(service, section).into_iter().find(|(it, _)| !is_defined(section, it))
        {
            return Err(
                it.error(format!("'{name}' is not defined; add it to the top-level `{section}`"))
            );
        }
    }
    for (name, it) in service.entries_of("depends_on").filter(|(it, _)| !is_defined("services", it))
    {
        if !all.contains(name) {
            return Err(it.error(format!("there is no service '{name}'")));
        } else if it.is_set("required") {
            return Err(
                it.error(format!("no profile of the service '{name}' is active; pass --profile"))
            );
        }
    }
    Ok(())
}

fn check_keys(service: &Node) -> Result<()> {
    if ["image", "build", "provider"].iter().all(|it| service.get(it).is_none()) {
        return Err(service.error("a service needs `image` or `build`"));
    }
    let build = service.get("build").unwrap_or(service);
    for (owner, first, second) in
        [(service, "networks", "network_mode"), (build, "dockerfile", "dockerfile_inline")]
    {
        if let Some(it) = owner.get(first).and(owner.get(second)) {
            return Err(it.error(format!("it cannot be combined with `{first}`")));
        }
    }
    let test = service.get("healthcheck").and_then(|it| it.items_of("test").first());
    if let Some(it) = test.filter(|it| !["CMD", "CMD-SHELL", "NONE"].contains(&it.as_str())) {
        return Err(it.error("the list must start with CMD, CMD-SHELL or NONE"));
    }
    let deployed =
        |path: &[&str]| path.iter().try_fold(service.get("deploy")?, |it, key| it.get(key));
    for (key, path) in SYNONYMS {
        if let Some((own, _)) =
            service.get(key).zip(deployed(path)).filter(|(own, other)| own != other)
        {
            return Err(
                own.error(format!("it differs from deploy.{}; keep one of them", path.join(".")))
            );
        }
    }
    match service.get("scale").or(deployed(&["replicas"])) {
        Some(it) if it.as_str().parse::<u32>().is_err() => {
            Err(it.error("it must be from 0 to 4294967295"))
        }
        Some(it)
            if !["0", "1"].contains(&it.as_str()) && service.get("container_name").is_some() =>
        {
            Err(it.error("several containers cannot share a `container_name`; remove that"))
        }
        _ => Ok(()),
    }
}

fn check_mounts_and_ports(service: &Node) -> Result<()> {
    let temporary = service
        .items_of("tmpfs")
        .iter()
        .map(|it| (it.as_str().split(':').next().unwrap_or_default(), it));
    let mut targets = BTreeSet::new();
    for (target, it) in
        temporary.chain(service.items_of("volumes").iter().map(|it| (it.str_of("target"), it)))
    {
        if !targets.insert(target) {
            return Err(it.error(format!("something else is already mounted at {target}")));
        } else if it.str_of("type") == "bind" && it.get("source").is_none() {
            return Err(it.error("a bind mount needs a `source`"));
        }
    }
    let mut addresses = service.items_of("ports").iter().filter_map(|it| it.get("host_ip"));
    let invalid = addresses.find(|it| it.as_str().parse::<IpAddr>().is_err());
    invalid.map_or(Ok(()), |it| Err(it.error("expected an IP address")))
}

/// Searches depth-first without recursion, because a chain can be as long as the file.
fn check_cycles(model: &Node) -> Result<()> {
    let services: BTreeMap<&str, &Node> = model.entries_of("services").collect();
    // Whether each visited service is on the current chain.
    let mut is_open = BTreeMap::new();
    for (root, service) in &services {
        let mut chain = vec![(*root, service.entries_of("depends_on"))];
        is_open.insert(*root, true);
        while let Some((name, remaining)) = chain.last_mut() {
            let Some((next, at)) = remaining.next() else {
                is_open.insert(*name, false);
                chain.pop();
                continue;
            };
            if is_open.get(next) == Some(&true) {
                let names = chain.iter().map(|(it, _)| *it).skip_while(|it| *it != next);
                let cycle = names.chain([next]).collect::<Vec<_>>().join(" -> ");
                return Err(at.error(format!("the dependencies form a cycle: {cycle}")));
            } else if let Some(service) = services.get(next).filter(|_| !is_open.contains_key(next))
            {
                is_open.insert(next, true);
                chain.push((next, service.entries_of("depends_on")));
            }
        }
    }
    Ok(())
}
