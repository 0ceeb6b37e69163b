//! Flags that describe the task of `mesolith execute`.

use std::collections::BTreeMap;

use clap::Args;
use protocol::resource;
use protocol::v1::container_info::Type;
use protocol::v1::environment::Variable;
use protocol::v1::{
    CommandInfo, ContainerInfo, Environment, Resource, TaskInfo, command_info::Uri,
};

use super::container::{self, ContainerFlags};
use super::framework::FrameworkFlags;
use super::input;
use super::job::Job;
use super::package::PackageFlags;
use crate::flags::near_miss;
use crate::say::say;

/// Flags that a task file replaces.
const TASK_FLAGS: [&str; 9] =
    ["command", "shell", "resources", "cpus", "mem", "disk", "env", "uri", "package"];

/// Resources and settings of the task.
#[derive(Clone, Debug, Default, Args)]
pub struct Work {
    /// Command with the defaults of mesos-execute: 1 CPU, 128 MB, and --name as the task id
    #[arg(long)]
    command: Option<String>,

    /// Whether a shell runs the command [default: true for a single argument]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    shell: Option<bool>,

    /// Launch this `TaskInfo`
    #[arg(long, value_name = "JSON", value_parser = Job::parse_task, conflicts_with_all = TASK_FLAGS)]
    task: Option<Box<Job>>,

    /// Launch this `TaskGroupInfo` with the default executor
    #[arg(long, value_name = "JSON", value_parser = Job::parse_group)]
    #[arg(conflicts_with_all = TASK_FLAGS, conflicts_with = "task")]
    task_group: Option<Box<Job>>,

    /// CPUs to allocate [default: 0.1]
    #[arg(long, value_name = "NUMBER", value_parser = amount)]
    cpus: Option<f64>,

    /// Memory to allocate, in MB or with a unit, such as 2GB [default: 32]
    #[arg(long, value_name = "MB", value_parser = protocol::size_text::parse_megabytes)]
    mem: Option<f64>,

    /// Disk space to allocate, in MB or with a unit, such as 2GB [default: 0]
    #[arg(long, value_name = "MB", value_parser = protocol::size_text::parse_megabytes)]
    disk: Option<f64>,

    /// Any resources to allocate, such as `gpus:1;ports:[31000-31001]`, or a JSON array
    #[arg(long, value_parser = resources)]
    resources: Option<Box<[Resource]>>,

    /// Set an environment variable (repeatable), or several from a JSON object
    #[arg(long, value_name = "NAME=VALUE", value_parser = variables)]
    env: Vec<Environment>,

    /// Fetch a file into the sandbox, extracting archives (repeatable)
    #[arg(long, value_name = "URI")]
    uri: Vec<String>,

    /// Task name, also the prefix of the task id [default: execute]
    #[arg(long, value_parser = name)]
    pub(super) name: Option<String>,

    #[command(flatten)]
    pub(super) framework: FrameworkFlags,

    #[command(flatten)]
    container: ContainerFlags,

    #[command(flatten)]
    package: PackageFlags,
}

impl Work {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("execute")
    }

    /// Builds the job. Without positional `words`, the defaults are those of `mesos-execute`.
    pub(super) fn job(&self, words: &[String]) -> anyhow::Result<Job> {
        let container = self.container.info().map_err(anyhow::Error::msg)?;
        container.iter().try_for_each(container::validate).map_err(anyhow::Error::msg)?;
        if let Some(mut job) = self.task.clone().or(self.task_group.clone()) {
            match &mut job.executor {
                Some(executor) => executor.container = container,
                None => anyhow::ensure!(
                    container.is_none(),
                    "--task conflicts with the container flags"
                ),
            }
            return Ok(*job);
        }
        let mut command = self.command_info(words, container.as_ref());
        let uris = self.uri.iter().cloned().chain(self.package.upload(&self.framework.user())?);
        command.uris = uris.map(|value| Uri { value, ..Uri::default() }).collect();
        let id = self.name.clone().filter(|_| words.is_empty());
        let task = TaskInfo {
            name: self.name().to_owned(),
            task_id: id
                .unwrap_or_else(|| format!("{}-{}", self.name(), uuid::Uuid::new_v4()))
                .into(),
            resources: self.resources(if words.is_empty() { (1.0, 128.0) } else { (0.1, 32.0) }),
            command: Some(command),
            container,
            ..TaskInfo::default()
        };
        Ok(Job { tasks: vec![task], executor: None })
    }

    fn resources(&self, (cpus, mem): (f64, f64)) -> Vec<Resource> {
        let mut all = self.resources.clone().unwrap_or_default().into_vec();
        for (name, flag, default) in
            [("cpus", self.cpus, cpus), ("mem", self.mem, mem), ("disk", self.disk, 0.0)]
        {
            if flag.is_some() || all.iter().all(|it| it.name != name) {
                all.retain(|it| it.name != name || it.disk.is_some());
                all.push(Resource::scalar(name, flag.unwrap_or(default)));
            }
        }
        all
    }

    fn command_info(&self, words: &[String], container: Option<&ContainerInfo>) -> CommandInfo {
        let words = if words.is_empty() { self.command.as_slice() } else { words };
        let env: Vec<_> = self.env.iter().flat_map(|it| it.variables.clone()).collect();
        let mut info = command_info(words, &env, self.framework.user.as_ref());
        match self.shell {
            Some(false) => (info.shell, info.arguments) = (Some(false), words.to_vec()),
            Some(true) if words.len() > 1 => {
                (info.shell, info.value, info.arguments) =
                    (Some(true), Some(words.join(" ")), Vec::new());
            }
            _ => {}
        }
        if !info.shell() && container.is_some_and(|it| it.r#type() == Type::Docker) {
            // Docker would prepend it to the arguments, which already contain it.
            info.value = None;
        }
        info
    }
}

/// Builds a command. One word is run by a shell; several are a program and its arguments.
pub(crate) fn command_info(
    command: &[String],
    env: &[Variable],
    user: Option<&String>,
) -> CommandInfo {
    let shell = command.len() == 1;
    CommandInfo {
        shell: Some(shell),
        value: command.first().cloned(),
        arguments: if shell { Vec::new() } else { command.to_vec() },
        environment: (!env.is_empty()).then(|| Environment { variables: env.to_vec() }),
        user: user.cloned(),
        ..CommandInfo::default()
    }
}

fn amount(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(amount) if amount.is_finite() && amount >= 0.0 => Ok(amount),
        _ => Err("expected a non-negative number".into()),
    }
}

pub(crate) fn variable(text: &str) -> Result<Variable, String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => {
            Ok(Variable { name: name.into(), value: Some(value.into()), ..Variable::default() })
        }
        _ => Err("expected NAME=VALUE".into()),
    }
}

fn variables(text: &str) -> Result<Environment, String> {
    if !["{", "/", "file://"].iter().any(|start| text.starts_with(start)) {
        return Ok(Environment { variables: vec![variable(text)?] });
    }
    let map: BTreeMap<String, String> =
        serde_json::from_value(input::value(text)?).map_err(|it| it.to_string())?;
    let all = map.into_iter().map(|(name, value)| Variable {
        name,
        value: Some(value),
        ..Variable::default()
    });
    Ok(Environment { variables: all.collect() })
}

fn resources(text: &str) -> Result<Box<[Resource]>, String> {
    let text =
        if text.starts_with("file://") { input::value(text)?.to_string() } else { text.to_owned() };
    let mut all = resource::parse(&text, "*").map_err(|error| error.to_string())?;
    all.iter_mut().for_each(resource::upgrade);
    for warning in all.iter().filter_map(|it| near_miss::resource(&it.name)) {
        say(&warning);
    }
    Ok(all.into())
}

/// Applies Mesos's rules for ids, because the name becomes part of the task id.
fn name(text: &str) -> Result<String, String> {
    let bad = |c: char| c.is_control() || c == '/' || c == '\\';
    if text.is_empty() || text.len() > 200 || text.chars().any(bad) {
        return Err(
            "expected 1 to 200 characters without control characters, slashes or backslashes"
                .into(),
        );
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_command_is_not_duplicated() {
        let container = ContainerInfo { r#type: Type::Docker.into(), ..ContainerInfo::default() };
        let info = Work::default().command_info(&["ls".into(), "/".into()], Some(&container));
        assert_eq!((info.value, info.arguments), (None, vec!["ls".into(), "/".into()]));
    }

    #[test]
    fn only_a_single_word_uses_the_shell() {
        let shell = Work::default().command_info(&["echo $HOME".into()], None);
        assert_eq!((shell.shell, shell.arguments.len()), (Some(true), 0));
        assert_eq!(shell.value.as_deref(), Some("echo $HOME"));
        let exec = Work::default().command_info(&["/bin/echo".into(), "$HOME".into()], None);
        assert_eq!((exec.shell, exec.value.as_deref()), (Some(false), Some("/bin/echo")));
        assert_eq!(exec.arguments, ["/bin/echo", "$HOME"]);
    }

    #[test]
    fn invalid_flag_values_are_rejected() {
        for text in ["-1", "NaN", "inf", "many", ""] {
            assert!(amount(text).is_err(), "{text}");
        }
        for text in ["NAME", "=x", ""] {
            assert!(variable(text).is_err(), "{text}");
        }
        for text in ["", "a/b", "a\n"] {
            assert!(name(text).is_err(), "{text}");
        }
        for text in ["{", r#"{"type":"NONE"}"#] {
            assert!(input::message::<ContainerInfo>(text).is_err(), "{text}");
        }
        assert_eq!(variable("A=b=c").map(|variable| variable.value), Ok(Some("b=c".into())));
    }
}
