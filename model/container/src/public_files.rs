//! The files of a host that any container may read, because they reveal nothing of other containers.

const FILES: [&str; 9] = [
    "/dev/null",
    "/dev/random",
    "/dev/urandom",
    "/dev/zero",
    "/etc/hostname",
    "/etc/localtime",
    "/etc/os-release",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/timezone",
];
const TIME_ZONES: &str = "/usr/share/zoneinfo";

/// Returns whether a path is one of those files, or in the database of time zones.
pub fn is_public_file(path: &str) -> bool {
    let is_inside = |rest: &str| rest.is_empty() || rest.starts_with('/') && !rest.contains("..");
    FILES.contains(&path) || path.strip_prefix(TIME_ZONES).is_some_and(is_inside)
}
