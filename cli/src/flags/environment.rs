//! Reads a daemon's settings from `MESOLITH_*`, `MESOS_*` and `LIBPROCESS_*` variables.

use clap::Command;
use cli_client::flags::boolean;

use super::settings::{Setting, Settings, Source};
use super::values::is_security;
use super::{DAEMONS, Variables};

/// Flags that would make an inherited variable change what a command does.
const COMMAND_LINE_ONLY: [&str; 3] = ["check", "etc-dir", "parent-pid"];
/// `MESOLITH_*` variables that the build sets.
const NOT_FLAGS: [&str; 2] = ["COMMIT", "COMMIT_TIME"];
const TLS_POLICY: &str = "connections always use TLS 1.2 or 1.3 with ECDHE and AEAD ciphers, and \
                          verify the server's subjectAltName";

pub(super) fn read(settings: &mut Settings<'_>, variables: &Variables) {
    for (variable, value) in variables {
        let declared =
            settings.flags().find(|it| it.get_env().is_some_and(|it| it == variable.as_str()));
        let declared = declared.and_then(clap::Arg::get_long);
        let (source, spelling) = match (variable.split_once('_'), declared) {
            (Some(("MESOLITH", name)), _) => (Source::MesolithVariable, declared.unwrap_or(name)),
            (Some(("MESOS", name)), _) => (Source::MesosVariable, name),
            (Some(("LIBPROCESS", name @ ("IP" | "ADVERTISE_IP" | "ADVERTISE_PORT"))), _) => {
                (Source::Fallback, name)
            }
            (_, Some(name)) => (Source::LibprocessVariable, name),
            _ => continue,
        };
        match (settings.canonical(spelling), value.to_str()) {
            (Some(name), _) if COMMAND_LINE_ONLY.contains(&name.as_str()) => {}
            (Some(name), Some(value)) => {
                // An environment file with CRLF line endings leaves the CR in each value.
                settings.set(&name, Setting::new(source, variable, value.trim_end_matches('\r')));
            }
            (Some(_), None) => settings.problem(variable, "is not valid UTF-8"),
            (None, _) => report_unknown(settings, source, variable, spelling),
        }
    }
}

/// Tasks and frameworks have `MESOS_*` variables of their own, so only a near miss among those is reported.
fn report_unknown(settings: &mut Settings<'_>, source: Source, variable: &str, spelling: &str) {
    let root = settings.root;
    let mut daemons = DAEMONS.iter().filter_map(|name| root.find_subcommand(name));
    let is_used_elsewhere = daemons.any(|it| Settings::new(root, it).canonical(spelling).is_some())
        || declares(root, variable)
        || NOT_FLAGS.contains(&spelling);
    if is_used_elsewhere {
        return;
    }
    let tip = settings.suggestion(spelling).unwrap_or_default();
    if settings.similar_flag(spelling).is_some_and(is_security) {
        settings.problem(variable, format!("no such flag{tip}"));
    } else if !tip.is_empty() || source == Source::MesolithVariable {
        settings.notice(variable, format!("ignored: no such flag{tip}"));
    }
}

fn declares(command: &Command, variable: &str) -> bool {
    command.get_arguments().any(|flag| flag.get_env().is_some_and(|name| name == variable))
        || command.get_subcommands().any(|command| declares(command, variable))
}

pub(super) fn uses_tls(settings: &Settings<'_>) -> bool {
    let enabled = settings.get("ssl-enabled").and_then(|it| boolean(&it.value));
    enabled.unwrap_or(settings.get("ssl-cert-file").is_some())
}

/// Reports the `LIBPROCESS_SSL_*` variables that have no flag. A restriction that cannot be enforced is a problem.
pub(super) fn check_tls(settings: &mut Settings<'_>, variables: &Variables) {
    if !uses_tls(settings) {
        return;
    }
    let skip_verify = settings
        .get("ssl-insecure-skip-verify")
        .filter(|it| boolean(&it.value) == Some(true))
        .cloned();
    if let Some(setting) = &skip_verify {
        settings.notice(
            &setting.origin,
            "server certificates are not verified, so any host can pose as a master or agent",
        );
    }
    let has_ca = settings.get("ssl-ca-file").or(settings.get("ssl-ca-dir")).is_some();
    for (variable, value) in variables {
        let Some(name) = variable.strip_prefix("LIBPROCESS_SSL_") else { continue };
        match (name, boolean(&value.to_string_lossy())) {
            _ if declares(settings.daemon, variable) => {}
            ("CIPHERS", _) => {
                let ciphers = Setting::new(Source::LibprocessVariable, variable, value.to_string_lossy().trim());
                settings.set("ssl-ciphers", ciphers);
            }
            ("VERIFY_CERT" | "VERIFY_SERVER_CERT", Some(false)) if skip_verify.is_some() => {}
            ("VERIFY_CERT" | "VERIFY_SERVER_CERT", Some(false)) if !has_ca => settings.problem(
                variable,
                "certificates are verified by default; set LIBPROCESS_SSL_CA_FILE to the CA or to the \
                 self-signed certificate, or pass --ssl-insecure-skip-verify",
            ),
            (
                "VERIFY_CERT" | "VERIFY_SERVER_CERT" | "VERIFY_IPADD" | "ENABLE_TLS_V1_2"
                | "ENABLE_TLS_V1_3",
                Some(true),
            )
            | ("ENABLE_SSL_V3" | "ENABLE_TLS_V1_0" | "ENABLE_TLS_V1_1", Some(false)) => {}
            ("ECDH_CURVE" | "ECDH_CURVES", _) if value == "auto" => {}
            ("ECDH_CURVE" | "ECDH_CURVES" | "VERIFY_DEPTH" | "ENABLE_TLS_V1_2", _) => {
                settings.problem(
                    variable,
                    format!("cannot be enforced: {TLS_POLICY}; unset it to accept that"),
                );
            }
            _ => settings.notice(variable, format!("ignored: {TLS_POLICY}")),
        }
    }
}
