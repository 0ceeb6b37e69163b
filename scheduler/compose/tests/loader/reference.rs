//! Compares the loader with Docker Compose: the program in `$DOCKER_COMPOSE`, or else `docker-compose`.

use std::io;
use std::path::Path;
use std::process::Command;

use compose::{Options, Project};
use serde_json::Value;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    Loaded,
    Rejected,
    Different(String),
}

/// Returns the options of a command in a directory, with a small environment.
pub(crate) fn options(directory: &Path) -> Options {
    let variables = [("HOME", "/home/user"), ("SET", "outer"), ("EMPTY", ""), ("PORT", "8080")];
    Options {
        current_directory: directory.to_string_lossy().into_owned(),
        environment: variables.map(|(name, it)| (name.into(), it.into())).into(),
        omits_others: true,
        ..Options::default()
    }
}

pub(crate) fn compare(options: &Options) -> io::Result<Agreement> {
    let mut command =
        Command::new(std::env::var("DOCKER_COMPOSE").unwrap_or("docker-compose".into()));
    command.current_dir(&options.current_directory).env_clear().envs(&options.environment);
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    for (flag, values) in [
        ("-f", &options.files),
        ("--env-file", &options.env_files),
        ("--profile", &options.profiles),
    ] {
        command.args(values.iter().flat_map(|it| [flag, it]));
    }
    command.args(options.name.iter().flat_map(|it| ["-p", it]));
    let output = command.args(["config", "--format", "json"]).args(&options.services).output()?;
    let mut options = options.clone();
    options.environment.insert("PATH".into(), std::env::var("PATH").unwrap_or_default());
    Ok(match (Project::load(&options), output.status.success()) {
        (Ok(ours), true) => {
            let found = difference("", &ours.to_json(), &serde_json::from_slice(&output.stdout)?);
            found.map_or(Agreement::Loaded, Agreement::Different)
        }
        (Err(_), false) => Agreement::Rejected,
        (Err(error), true) => Agreement::Different(format!("only Mesolith rejects it: {error}")),
        (Ok(_), false) => {
            let errors = String::from_utf8_lossy(&output.stderr);
            let errors: Vec<_> =
                errors.lines().filter(|it| !it.contains("level=warning")).collect();
            Agreement::Different(format!("only Docker Compose rejects it: {}", errors.join(" ")))
        }
    })
}

/// Describes the first difference.
fn difference(path: &str, ours: &Value, theirs: &Value) -> Option<String> {
    match (ours, theirs) {
        _ if ours == theirs => None,
        (Value::Object(first), Value::Object(second)) => {
            first.keys().chain(second.keys()).find_map(|key| {
                let absent = Value::from("(absent)");
                let [ours, theirs] = [first, second].map(|it| it.get(key).unwrap_or(&absent));
                difference(&format!("{path}.{key}"), ours, theirs)
            })
        }
        _ => Some(format!("{path} is {ours}, and in Docker Compose {theirs}")),
    }
}
