//! Warns about parts of a valid value that are ignored or read differently than was probably meant.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use protocol::access::{Acls, Firewall};
use protocol::json::{self, JsonMessage};
use protocol::{text_file, v1};
use serde_json::Value;

use super::settings::{Setting, Settings, Source};

/// The first path segments of the endpoints of both daemons.
const ENDPOINTS: &str = "api backup containerizer containers create-volumes destroy-volumes events explain files flags \
    frameworks health held-agents help kill-task logging machine maintenance metrics monitor outcome ping profiler quota \
    ready redirect registrar(1) reserve roles slaves state state-summary system takeover tasks teardown ui unhealthy-agents \
    unreserve v2 version weights";
const FILE_ENDPOINTS: [&str; 4] = ["browse", "debug", "download", "read"];
const DNS_KEYS: [&str; 4] = ["nameservers", "domain", "search", "options"];
const IMAGE_GC_KEYS: [&str; 3] =
    ["image_disk_headroom", "image_disk_watch_interval", "excluded_images"];

/// Returns the notices for one flag's value.
type Check = fn(&str) -> Vec<String>;

const CHECKS: [(&str, Check); 14] = [
    ("acls", obsolete_acl_fields),
    ("allowed-devices", device_keys),
    ("bounding-capabilities", ignored::<v1::CapabilityInfo>),
    ("default-container-dns", dns_keys),
    ("default-container-info", ignored::<v1::ContainerInfo>),
    ("docker-config", docker_passwords),
    ("domain", ignored::<v1::DomainInfo>),
    ("effective-capabilities", ignored::<v1::CapabilityInfo>),
    ("firewall-rules", unknown_endpoints),
    ("image-gc-config", image_gc_keys),
    ("logrotate-stderr-options", logrotate_directives),
    ("logrotate-stdout-options", logrotate_directives),
    ("network-cni-config-dir", duplicate_networks),
    ("resources", ignored::<v1::Resource>),
];

pub(super) fn check(settings: &mut Settings<'_>) {
    for (flag, check) in CHECKS {
        let Some(setting) = settings.get(flag).cloned() else { continue };
        for notice in check(&setting.value) {
            settings.notice(&setting.origin, notice);
        }
    }
}

fn logrotate_directives(text: &str) -> Vec<String> {
    let lines = text.lines().map(str::trim);
    let ignored = lines.filter(|it| !it.is_empty() && !it.starts_with("rotate "));
    ignored.map(|it| format!("ignoring the logrotate directive '{it}'")).collect()
}

/// Warns about shell syntax in a flag file, whose content is taken literally.
pub(super) fn check_flag_files(settings: &mut Settings<'_>) {
    settings.rewrite(|settings, _, Setting { value, source, origin }| {
        if *source == Source::File && !value.trim_start().starts_with(['{', '[']) {
            let is_quoted = |text: &str| {
                ['"', '\''].iter().any(|quote| {
                    text.len() > 1 && text.starts_with(*quote) && text.ends_with(*quote)
                })
            };
            // A directory of files is joined to `name:content;name:content`.
            let mut contents = value.split(';').filter_map(|pair| Some(pair.split_once(':')?.1));
            if is_quoted(value) || contents.any(is_quoted) {
                settings.notice(origin, "the quotes are part of the value; remove them");
            }
            if value.contains(" #") || value.contains("\t#") {
                settings.notice(
                    origin,
                    "the text after '#' is part of the value; put a comment on its own line",
                );
            }
        }
        Ok(Some(value.clone()))
    });
}

fn ignored<M: JsonMessage>(text: &str) -> Vec<String> {
    json::ignored::<M>(text.as_bytes()).iter().map(|it| format!("ignored: {it}")).collect()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

fn device_keys(text: &str) -> Vec<String> {
    ignored::<v1::DeviceAccess>(&parse(text)["allowed_devices"].to_string())
}

fn dns_keys(text: &str) -> Vec<String> {
    let document = parse(text);
    let entries =
        ["mesos", "docker"].into_iter().filter_map(|kind| document[kind].as_array()).flatten();
    let keys = entries.filter_map(|entry| entry["dns"].as_object()).flat_map(serde_json::Map::keys);
    keys.filter(|key| !DNS_KEYS.contains(&key.as_str()))
        .map(|key| {
            format!("ignored: unknown key 'dns.{key}'; expected one of {}", DNS_KEYS.join(", "))
        })
        .collect()
}

fn image_gc_keys(text: &str) -> Vec<String> {
    let document = parse(text);
    let mut notices = Vec::new();
    for key in document.as_object().into_iter().flat_map(serde_json::Map::keys) {
        if !IMAGE_GC_KEYS.contains(&key.as_str()) {
            let known = IMAGE_GC_KEYS.join(", ");
            notices.push(format!("ignored: unknown key '{key}'; expected one of {known}"));
        }
    }
    let interval = &document["image_disk_watch_interval"];
    if !interval.is_null() && interval["nanoseconds"].is_null() {
        notices.push("ignored: 'image_disk_watch_interval' has no key 'nanoseconds'".to_owned());
    }
    notices
}

fn obsolete_acl_fields(text: &str) -> Vec<String> {
    let fields = text.parse::<Acls>().map_or_default(|acls| acls.obsolete_fields());
    fields.iter().map(|field| format!("ignored: '{field}' is obsolete")).collect()
}

fn unknown_endpoints(text: &str) -> Vec<String> {
    let Ok(firewall) = text.parse::<Firewall>() else { return Vec::new() };
    let notice = |path: &str| {
        let mut segments = path.split('/').skip(1).map(|it| it.trim_end_matches(".json"));
        let (first, second) = (segments.next().unwrap_or_default(), segments.next());
        let is_known = ENDPOINTS.split_whitespace().any(|it| it == first)
            && (first != "files" || second.is_none_or(|it| FILE_ENDPOINTS.contains(&it)));
        if path.contains('*') {
            Some(format!(
                "'{path}' disables nothing: there are no wildcards, and a path also covers those below it"
            ))
        } else {
            (!is_known).then(|| format!("'{path}' is not a known endpoint"))
        }
    };
    firewall.paths().filter_map(notice).collect()
}

/// Finds passwords that were encoded with the newline of `echo`.
fn docker_passwords(value: &str) -> Vec<String> {
    let path = value.strip_prefix("file://").unwrap_or(value);
    let text = if path.starts_with('/') {
        text_file::read(path).unwrap_or_default()
    } else {
        value.to_owned()
    };
    let document = parse(&text);
    let entries = document.get("auths").unwrap_or(&document).as_object().into_iter().flatten();
    let notice = |(registry, entry): (&String, &Value)| {
        let pair = STANDARD.decode(entry["auth"].as_str()?).ok()?;
        pair.ends_with(b"\n").then(|| format!("the password for {registry} ends with a newline; encode it with `printf`, not `echo`"))
    };
    entries.filter_map(notice).collect()
}

fn duplicate_networks(directory: &str) -> Vec<String> {
    let entries = Path::new(directory).read_dir().into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|it| it.path()).filter(|it| it.is_file()).collect();
    // The order in which the agent searches them.
    let is_usual = |path: &Path| {
        path.extension().is_some_and(|it| it == "conf" || it == "conflist" || it == "json")
    };
    paths.sort_by_key(|path| (!is_usual(path), path.clone()));
    let (mut winners, mut notices) = (BTreeMap::new(), Vec::new());
    for path in &paths {
        let document = parse(&text_file::read(path).unwrap_or_default());
        let Some(name) = document["name"].as_str() else { continue };
        let winner = *winners.entry(name.to_owned()).or_insert(path);
        if winner != path {
            let (winner, path) = (winner.display(), path.display());
            notices.push(format!(
                "{path} is ignored, because {winner} also defines the network '{name}'"
            ));
        }
    }
    notices
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_parts_of_a_value_are_named() {
        let acls = r#"{"reserve_resources":[{"principals":{"type":"ANY"},"roles":{"type":"ANY"},"resources":{"type":"ANY"}}]}"#;
        for (flag, value, expected) in [
            (
                "resources",
                r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"roles":"a"}]"#,
                "did you mean 'role'?",
            ),
            ("resources", "cpus:1", ""),
            ("logrotate-stdout-options", "rotate 5\ncompress", "'compress'"),
            (
                "default-container-info",
                r#"{"type":"MESOS","volume":[]}"#,
                "did you mean 'volumes'?",
            ),
            ("effective-capabilities", r#"{"capabilities":["CAP_NET_RAW"]}"#, "'CAP_NET_RAW'"),
            (
                "allowed-devices",
                r#"{"allowed_devices":[{"device":{},"access":{"reed":true}}]}"#,
                "'read'",
            ),
            (
                "default-container-dns",
                r#"{"mesos":[{"dns":{"nameserver":[]}}]}"#,
                "'dns.nameserver'",
            ),
            ("firewall-rules", r#"{"disabled_endpoints":{"paths":["/files/*"]}}"#, "no wildcards"),
            (
                "firewall-rules",
                r#"{"disabled_endpoints":{"paths":["/files/brose"]}}"#,
                "not a known endpoint",
            ),
            (
                "firewall-rules",
                r#"{"disabled_endpoints":{"paths":["/files","/master/state","/system/stats.json"]}}"#,
                "",
            ),
            (
                "docker-config",
                r#"{"auths":{"r.example":{"auth":"YTpiCg=="}}}"#,
                "r.example ends with a newline",
            ),
            ("docker-config", r#"{"auths":{"r.example":{"auth":"YTpi"}}}"#, ""),
            ("image-gc-config", r#"{"excluded_image":[]}"#, "'excluded_image'"),
            ("image-gc-config", r#"{"image_disk_watch_interval":{"seconds":9}}"#, "'nanoseconds'"),
            ("image-gc-config", r#"{"image_disk_headroom":0.1}"#, ""),
            ("acls", acls, "'reserve_resources.resources' is obsolete"),
        ] {
            let (_, check) = CHECKS.iter().find(|(name, _)| *name == flag).expect(flag);
            let notices = check(value).concat();
            assert!(
                notices.contains(expected) && notices.is_empty() == expected.is_empty(),
                "{value}: {notices}"
            );
        }
    }

    #[test]
    fn both_files_of_a_duplicate_network_are_named() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (file, name) in [("blue.conf", "blue"), ("blue-old.conf", "blue"), ("red.conf", "red")]
        {
            std::fs::write(directory.path().join(file), format!(r#"{{"name":"{name}"}}"#))
                .expect("written");
        }
        let root = directory.path().display().to_string();
        let expected = format!(
            "{root}/blue.conf is ignored, because {root}/blue-old.conf also defines the network 'blue'"
        );
        assert_eq!(duplicate_networks(&root), [expected]);
    }
}
