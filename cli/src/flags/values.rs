//! Expands `file://` values and empty values, and validates each setting with its flag's parser.

use std::error::Error;
use std::path::PathBuf;

use clap::{Arg, Command};
use cli_client::flags::{boolean, holds};
use protocol::text_file;

use super::settings::Settings;

/// Flags that need the path of their file, to reload it or to resolve paths in it.
const READERS: [&str; 4] = ["acls", "docker-config", "modules", "whitelist"];
/// Prefixes of the flags that an empty value or a misspelled variable must not turn off.
const SECURITY: [&str; 14] = [
    "acls",
    "allowed-",
    "authenticat",
    "authorizer",
    "bounding-",
    "credential",
    "effective-",
    "firewall-",
    "http-authenticators",
    "jwt-",
    "rate-limits",
    "seccomp-",
    "ssl-",
    "whitelist",
];
/// Flags whose default would listen on another address or form a separate cluster.
const UNSAFE_DEFAULT: [&str; 3] = ["ip", "masters", "quorum"];

pub(super) fn is_security(flag: &str) -> bool {
    SECURITY.iter().any(|prefix| flag.starts_with(prefix))
}
/// Flags whose parser would accept an empty value by mistake.
const NEVER_EMPTY: [&str; 4] = ["cluster", "default-role", "hostname", "ip-discovery-command"];

pub(super) fn expand(settings: &mut Settings<'_>) {
    let is_tls_off = settings.get("ssl-enabled").and_then(|it| boolean(&it.value)) == Some(false);
    settings.rewrite(|settings, name, setting| {
        let text = setting.value.trim_start_matches('\u{feff}');
        let Some(flag) = settings.flag(name) else { return Ok(Some(text.trim().to_owned())) };
        let mut value = load(flag, name, text)?;
        let is_list = flag.get_value_delimiter() == Some(',');
        if is_list {
            let items = value.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty());
            value = items.collect::<Vec<_>>().join(",");
        }
        if !value.is_empty() {
            Ok(Some(value))
        } else if is_tls_off && name.starts_with("ssl-") {
            Ok(None)
        } else if holds::<bool>(flag) || is_security(name) || UNSAFE_DEFAULT.contains(&name) {
            Err("the value is empty; set it or remove the setting".to_owned())
        } else if is_list || NEVER_EMPTY.contains(&name) || check(flag, "").is_err() {
            settings.notice(&setting.origin, "ignored: the value is empty");
            Ok(None)
        } else {
            if !text.is_empty() {
                settings.notice(&setting.origin, format!("'{text}' is empty"));
            }
            Ok(Some(value))
        }
    });
}

/// Returns the content of the file that a value names, or else the value.
fn load(flag: &Arg, name: &str, text: &str) -> Result<String, String> {
    let url = text.trim().strip_prefix("file://");
    if holds::<PathBuf>(flag) {
        return Ok(url.unwrap_or(text).to_owned());
    }
    if name == "resources" && text.trim_start().starts_with('[') {
        // Leading lines count in the line numbers of errors.
        return Ok(text.trim_end().to_owned());
    }
    let text = text.trim();
    let is_json = flag.get_value_names().is_some_and(|names| names.iter().any(|it| it == "JSON"));
    let is_path =
        (is_json || matches!(name, "master" | "resources" | "zk")) && text.starts_with('/');
    let Some(path) = url.or(is_path.then_some(text)).filter(|_| !READERS.contains(&name)) else {
        return Ok(text.to_owned());
    };
    let content = text_file::read(path)
        .map_err(|error| format!("cannot read {path} for --{name}: {error}"))?;
    Ok(without_comments(&content))
}

/// Removes the comment lines and blank lines of a file. In JSON they become empty, so that errors name the right line.
pub(super) fn without_comments(content: &str) -> String {
    let is_json =
        text_file::lines(content).next().is_some_and(|first| first.starts_with(['{', '[']));
    if is_json {
        let lines = content
            .trim_end()
            .lines()
            .map(|line| text_file::lines(line).next().unwrap_or_default());
        lines.collect::<Vec<_>>().join("\n")
    } else {
        text_file::lines(content).collect::<Vec<_>>().join("\n")
    }
}

/// Rejects invalid values, and reports missing flags.
pub(super) fn validate(settings: &mut Settings<'_>) {
    settings.rewrite(|settings, name, setting| {
        settings.flag(name).map_or(Ok(()), |flag| check(flag, &setting.value))?;
        Ok(Some(setting.value.clone()))
    });
    for name in settings.flags().filter(|flag| flag.is_required_set()).filter_map(Arg::get_long) {
        if settings.get(name).is_none() && !settings.rejected.contains(name) {
            settings.problem(&format!("--{name}"), "is required");
        }
    }
}

/// Parses one value. Unlike clap's message, the error does not repeat it, because it may contain a password.
pub(super) fn check(flag: &Arg, value: &str) -> Result<(), String> {
    let alone = Arg::new("value")
        .long("value")
        .value_parser(flag.get_value_parser().clone())
        .value_delimiter(flag.get_value_delimiter())
        .ignore_case(flag.is_ignore_case_set());
    let words = ["", &format!("--value={value}")];
    let Err(error) = Command::new("check").arg(alone).try_get_matches_from(words) else {
        return Ok(());
    };
    let choices = flag.get_possible_values();
    let choices: Vec<_> = choices
        .iter()
        .filter(|it| !it.is_hide_set())
        .map(clap::builder::PossibleValue::get_name)
        .collect();
    Err(match error.source() {
        _ if !choices.is_empty() => {
            format!("invalid value '{value}'; expected {}", choices.join(" or "))
        }
        Some(cause) => cause.to_string(),
        None => "invalid value".to_owned(),
    })
}
