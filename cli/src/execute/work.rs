//! Flags that describe the task of `mesolith execute`.

use clap::Args;
use protocol::json;
use protocol::v1::container_info::Type;
use protocol::v1::environment::Variable;
use protocol::v1::{CommandInfo, ContainerInfo, Environment, command_info::Uri};

/// Resources and settings of the task.
#[derive(Clone, Debug, Args)]
pub(crate) struct Work {
    /// CPUs to allocate
    #[arg(long, value_name = "NUMBER", default_value_t = 0.1, value_parser = amount)]
    pub(super) cpus: f64,

    /// Memory to allocate, in MB
    #[arg(long, value_name = "MB", default_value_t = 32.0, value_parser = amount)]
    pub(super) mem: f64,

    /// Disk space to allocate, in MB
    #[arg(long, value_name = "MB", default_value_t = 0.0, value_parser = amount)]
    pub(super) disk: f64,

    /// Set an environment variable (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    pub(super) env: Vec<Variable>,

    /// Fetch a file into the sandbox, extracting archives (repeatable)
    #[arg(long, value_name = "URI")]
    pub(super) uri: Vec<String>,

    /// `ContainerInfo` as JSON: image, volumes, networks, TTY
    #[arg(long, value_name = "JSON", value_parser = container)]
    pub(super) container: Option<Box<ContainerInfo>>,

    /// Role to allocate resources from
    #[arg(long, default_value = "*")]
    pub(super) role: String,

    /// Task name, also the prefix of the task id
    #[arg(long, default_value = "execute", value_parser = name)]
    pub(super) name: String,

    /// User to run the task as [default: the current user]
    #[arg(long)]
    pub(super) user: Option<String>,
}

impl Default for Work {
    fn default() -> Self {
        Self {
            cpus: 0.1,
            mem: 32.0,
            disk: 0.0,
            env: Vec::new(),
            uri: Vec::new(),
            container: None,
            role: "*".into(),
            name: "execute".into(),
            user: None,
        }
    }
}

impl Work {
    /// The scalars that it needs.
    pub(super) fn scalars(&self) -> [(&'static str, f64); 3] {
        [("cpus", self.cpus), ("mem", self.mem), ("disk", self.disk)]
    }

    pub(super) fn command_info(&self, command: &[String]) -> CommandInfo {
        let mut info = command_info(command, &self.env, self.user.as_ref());
        info.uris =
            self.uri.iter().map(|uri| Uri { value: uri.clone(), ..Uri::default() }).collect();
        if !info.shell() && self.container.as_ref().is_some_and(|it| it.r#type() == Type::Docker) {
            // Docker would have it before the arguments, among which it is already.
            info.value = None;
        }
        info
    }
}

/// One word is for the shell; several are a program and its arguments.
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

fn container(text: &str) -> Result<Box<ContainerInfo>, String> {
    json::from_slice(text.as_bytes()).map(Box::new).map_err(|error| error.to_string())
}

/// The rules that Mesos has for ids (semantics 138), since an id is made of it.
fn name(text: &str) -> Result<String, String> {
    let bad = |c: char| c.is_control() || c.is_whitespace() || c == '/' || c == '\\';
    if text.is_empty() || text.len() > 200 || text.chars().any(bad) {
        return Err(
            "expected 1 to 200 characters without whitespace, slashes or backslashes".into()
        );
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_is_told_each_word_once() {
        let container = ContainerInfo { r#type: Type::Docker.into(), ..ContainerInfo::default() };
        let work = Work { container: Some(container.into()), ..Work::default() };
        let info = work.command_info(&["ls".into(), "/".into()]);
        assert_eq!((info.value, info.arguments), (None, vec!["ls".into(), "/".into()]));
    }

    #[test]
    fn one_word_is_for_the_shell_and_several_are_not() {
        let shell = Work::default().command_info(&["echo $HOME".into()]);
        assert_eq!((shell.shell, shell.arguments.len()), (Some(true), 0));
        assert_eq!(shell.value.as_deref(), Some("echo $HOME"));
        let exec = Work::default().command_info(&["/bin/echo".into(), "$HOME".into()]);
        assert_eq!((exec.shell, exec.value.as_deref()), (Some(false), Some("/bin/echo")));
        assert_eq!(exec.arguments, ["/bin/echo", "$HOME"]);
    }

    #[test]
    fn flags_that_mean_nothing_are_refused() {
        for text in ["-1", "NaN", "inf", "many", ""] {
            assert!(amount(text).is_err(), "{text}");
        }
        for text in ["NAME", "=x", ""] {
            assert!(variable(text).is_err(), "{text}");
        }
        for text in ["", "a b", "a/b", "a\n"] {
            assert!(name(text).is_err(), "{text}");
        }
        for text in ["{", r#"{"type":"NONE"}"#] {
            assert!(container(text).is_err(), "{text}");
        }
        assert_eq!(variable("A=b=c").map(|variable| variable.value), Ok(Some("b=c".into())));
    }
}
