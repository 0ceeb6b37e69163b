//! The names that people use for workloads and their tasks. The web UI's `shortName` follows the same rules.

/// The start of the principal that owns a namespace's frameworks and volumes.
pub const NAMESPACE_PREFIX: &str = "namespace:";
/// Separates a namespace from the name of one of its frameworks. No service's id has a colon.
const FRAMEWORK_MARK: &str = "/framework:";
const FRAMEWORK_NAME_LENGTH: usize = 100;
/// The number of hexadecimal digits that distinguish the names of frameworks.
const HASH_LENGTH: usize = 12;
const UUID_LENGTH: usize = 36;
/// How many of the last digits of an instance's UUID are in its name. They are random.
const SUFFIX_LENGTH: usize = 6;

/// Splits the id of an instance, or of its task or executor, into the service with underscores, the UUID and the rest.
fn split_instance(id: &str) -> Option<(&str, &str, &str)> {
    let (service, tail) = id.rsplit_once(".instance-")?;
    let (uuid, rest) = tail.split_at_checked(UUID_LENGTH)?;
    let is_uuid = uuid.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-');
    (is_uuid && !service.is_empty()).then_some((service, uuid, rest))
}

/// Splits the id of a job's task into the job and `RUN.INDEX`.
fn split_job(id: &str) -> Option<(&str, &str)> {
    let ["ct", _, _, job, position] = id.split(['~', ':']).collect::<Vec<_>>()[..] else {
        return None;
    };
    let (run, index) = position.split_once('.')?;
    (run.parse::<u64>().is_ok() && index.parse::<u32>().is_ok()).then_some((job, position))
}

/// Returns the UUID in the id of an instance, or of its task or executor.
pub fn uuid_of(id: &str) -> Option<&str> {
    split_instance(id).map(|(_, uuid, _)| uuid)
}

/// Names an instance of a service such as `/prod/web`: `web-3f2a91`.
pub fn instance_name(service: &str, uuid: &str) -> String {
    let last = service.rsplit(['/', '_']).next().unwrap_or(service);
    format!("{last}-{}", uuid.get(uuid.len().saturating_sub(SUFFIX_LENGTH)..).unwrap_or(uuid))
}

/// Shortens an id to `web-3f2a91`, to `web-3f2a91/proxy` for a pod's container, or to `backup-7.0` for run 7 and index 0
/// of a job. Any other id stays as it is.
pub fn short_name(id: &str) -> String {
    if let Some((job, position)) = split_job(id) {
        return format!("{job}-{position}");
    }
    let Some((service, uuid, rest)) = split_instance(id) else { return id.to_owned() };
    let instance = instance_name(service, uuid);
    match rest.split('.').nth(1).filter(|it| it.starts_with(|it: char| it.is_ascii_lowercase())) {
        Some(container) => format!("{instance}/{container}"),
        None => instance,
    }
}

/// Returns the service, such as `/prod/web`, or the job, such as `prod.backup`, that an id belongs to.
pub fn workload_of(id: &str) -> Option<String> {
    let job = split_job(id).map(|(job, _)| job.to_owned());
    let workload = job.or_else(|| Some(format!("/{}", split_instance(id)?.0.replace('_', "/"))));
    workload.filter(|workload| !is_framework(workload))
}

/// Returns the workload that a namespace's framework is listed as: `/prod/framework:dask`. It is a valid file name too.
/// A name that must be changed for that ends in `@` and its hash, so that different names have different workloads.
pub fn framework_workload(namespace: &str, name: &str) -> String {
    let plain = |text: &str| -> String {
        let kept =
            |it: char| if it.is_ascii_alphanumeric() || "._".contains(it) { it } else { '-' };
        text.chars().take(FRAMEWORK_NAME_LENGTH).map(kept).collect()
    };
    let mut own = plain(name);
    if own != name {
        own = format!("{own}@{}", &blake3::hash(name.as_bytes()).to_hex()[..HASH_LENGTH]);
    }
    format!("/{}{FRAMEWORK_MARK}{own}", plain(namespace))
}

/// Returns the [`framework_workload`] for the fields of a `FrameworkInfo`, if its principal is a namespace's.
pub fn of_framework(principal: &str, name: &str) -> Option<String> {
    Some(framework_workload(principal.strip_prefix(NAMESPACE_PREFIX)?, name))
}

/// Returns the [`framework_workload`] that a name such as `prod/dask` can stand for.
pub fn framework_named(name: &str) -> Option<String> {
    let (namespace, name) = name.trim_start_matches('/').split_once('/')?;
    Some(framework_workload(namespace, name))
}

/// Returns whether a workload is a namespace's framework.
pub fn is_framework(workload: &str) -> bool {
    workload.contains(FRAMEWORK_MARK)
}

/// Returns whether a name has the form of the id or the short name of one of a workload's tasks.
pub fn may_have_task(workload: &str, name: &str) -> bool {
    let last = workload.rsplit('/').next().unwrap_or(workload);
    let instance = name.split('/').next().unwrap_or(name);
    let is_suffix = |suffix: &str| match suffix.split_once('.') {
        Some((run, index)) => run.parse::<u64>().is_ok() && index.parse::<u32>().is_ok(),
        None => suffix.len() == SUFFIX_LENGTH && suffix.bytes().all(|it| it.is_ascii_hexdigit()),
    };
    workload_of(name).is_some_and(|owner| owner == workload)
        || instance.rsplit_once('-').is_some_and(|(own, suffix)| own == last && is_suffix(suffix))
}

/// Returns whether a name selects a workload: as its own name, its group or its namespace.
pub fn selects(name: &str, workload: &str) -> bool {
    let rest = match workload.strip_prefix('/') {
        Some(path) => path.strip_prefix(name.trim_matches('/')).map(|rest| (rest, '/')),
        None => workload.strip_prefix(name).map(|rest| (rest, '.')),
    };
    rest.is_some_and(|(rest, separator)| rest.is_empty() || rest.starts_with(separator))
        || is_framework(workload) && framework_named(name).is_some_and(|named| named == workload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_a_short_name_and_a_workload() {
        let instance = "prod_web.instance-0199c1f2-7a10-7000-8000-1c2d3e3f2a91";
        for (id, name, workload) in [
            (instance.to_owned(), "web-3f2a91", Some("/prod/web")),
            (format!("{instance}._app.1"), "web-3f2a91", Some("/prod/web")),
            (format!("{instance}.2"), "web-3f2a91", Some("/prod/web")),
            (format!("{instance}.proxy.1"), "web-3f2a91/proxy", Some("/prod/web")),
            ("ct~18~0~prod.backup~7.0".into(), "prod.backup-7.0", Some("prod.backup")),
            ("ct:18:0:backup:7.0".into(), "backup-7.0", Some("backup")),
            ("ct:18:0:backup:".into(), "ct:18:0:backup:", None),
            ("web.instance-é".into(), "web.instance-é", None),
        ] {
            assert_eq!((&*short_name(&id), workload_of(&id).as_deref()), (name, workload));
            for owner in workload.into_iter().chain(["/prod/other"]) {
                let has_task = [&*id, name].map(|given| may_have_task(owner, given));
                assert_eq!(has_task, [workload == Some(owner); 2], "{owner} {name}");
            }
        }
    }

    #[test]
    fn a_framework_is_a_workload_that_no_task_id_can_claim() {
        let workload = of_framework("namespace:prod", "Spark ~/π").expect("a namespace's");
        assert!(workload.starts_with("/prod/framework:Spark----@"), "{workload}");
        assert_eq!(of_framework("prod", "spark"), None);
        let names = ["prod", "prod/Spark ~/π", &workload, "pro", "prod/Spark", "Spark ~/π"];
        assert_eq!(
            names.map(|name| selects(name, &workload)),
            [true, true, true, false, false, false]
        );
        let forged = "prod_framework:dask.instance-0199c1f2-7a10-7000-8000-1c2d3e3f2a91";
        assert_eq!(workload_of(forged), None);
    }

    #[test]
    fn different_frameworks_have_different_workloads() {
        let (long, spaced) = ("a".repeat(FRAMEWORK_NAME_LENGTH), framework_workload("p", "a b"));
        let imitation = spaced.strip_prefix("/p/framework:").expect("the prefix");
        let names =
            ["a b", "a-b", "a/b", imitation, &long, &format!("{long}1"), &format!("{long}2")];
        let workloads = names.map(|name| framework_workload("p", name));
        assert_eq!(workloads[1], "/p/framework:a-b");
        for (name, own) in names.iter().zip(&workloads) {
            let selected = workloads.iter().filter(|it| selects(&format!("p/{name}"), it));
            assert_eq!(Vec::from_iter(selected), [own], "{name}");
        }
    }

    #[test]
    fn names_select_whole_segments() {
        let selected = |name| ["/prod/web", "prod.backup"].map(|it| selects(name, it));
        assert_eq!(selected("prod"), [true, true]);
        assert_eq!(selected("/prod"), [true, false]);
        assert_eq!(selected("prod/web"), [true, false]);
        assert_eq!(selected("prod.backup"), [false, true]);
        assert_eq!(selected("pro"), [false, false]);
    }
}
