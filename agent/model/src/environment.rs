//! Builds the environment variables of containers.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use protocol::v1::environment::variable::Type;
use protocol::{duration_text, v1};

use crate::launch::IsolateError;

/// `PATH` of containers that set none.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Maximum combined size of a program's arguments and environment (`ARG_MAX`).
const BYTES_MAX: usize = 2 << 20;
/// Names the Unix socket by which an executor reaches the agent.
pub const SOCKET: &str = "MESOS_DOMAIN_SOCKET";
/// The value of [`SOCKET`] in a confined container. The path on the host can be below a mount of the container, such as `/dev/shm`.
pub const CONFINED_SOCKET: &str = "/run/mesos/agent.sock";
/// Maximum backoff of an executor that reconnects to a restarting agent.
const SUBSCRIPTION_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The inputs of an executor's environment.
#[derive(Debug)]
pub struct ExecutorContext<'a> {
    pub framework: &'a v1::FrameworkInfo,
    pub executor_id: &'a str,
    /// Set for a command task.
    pub task_id: Option<&'a str>,
    pub agent_id: &'a str,
    /// ip:port of the agent's HTTP port.
    pub agent_address: &'a str,
    pub sandbox: &'a str,
    pub allocation_role: Option<&'a str>,
    pub shutdown_grace: Duration,
    pub recovery_timeout: Duration,
}

/// Returns the variables that the agent sets in every executor and task.
pub fn variables(context: &ExecutorContext<'_>) -> Vec<(String, String)> {
    let framework_id = context.framework.id.as_ref().map_or("", |id| &id.value);
    let ip = protocol::address::split(context.agent_address).map_or("", |(ip, _)| ip);
    let mut variables = vec![
        ("LIBPROCESS_IP", ip.to_owned()),
        ("LIBPROCESS_PORT", "0".to_owned()),
        ("MESOS_AGENT_ENDPOINT", context.agent_address.to_owned()),
        ("MESOS_CHECKPOINT", u8::from(context.framework.checkpoint()).to_string()),
        ("MESOS_CONTAINER_IP", ip.to_owned()),
        ("MESOS_DIRECTORY", context.sandbox.to_owned()),
        ("MESOS_EXECUTOR_ID", context.executor_id.to_owned()),
        ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", duration_text::format(context.shutdown_grace)),
        ("MESOS_FRAMEWORK_ID", framework_id.to_owned()),
        ("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned()),
        ("MESOS_SANDBOX", context.sandbox.to_owned()),
        ("MESOS_SLAVE_ID", context.agent_id.to_owned()),
        ("MESOS_SLAVE_PID", format!("slave(1)@{}", context.agent_address)),
        ("PATH", DEFAULT_PATH.to_owned()),
        ("PWD", context.sandbox.to_owned()),
    ];
    // Only executors of checkpointing frameworks wait for a restarting agent.
    if context.framework.checkpoint() {
        variables.push(("MESOS_RECOVERY_TIMEOUT", duration_text::format(context.recovery_timeout)));
        let backoff = duration_text::format(SUBSCRIPTION_BACKOFF_MAX);
        variables.push(("MESOS_SUBSCRIPTION_BACKOFF_MAX", backoff));
    }
    if let Some(task_id) = context.task_id {
        variables.push(("MESOS_TASK_ID", task_id.to_owned()));
    }
    if let Some(role) = context.allocation_role {
        variables.push(("MESOS_ALLOCATION_ROLE", role.to_owned()));
    }
    variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the variables of a container that belongs to no framework.
pub fn of_standalone(agent_address: &str, sandbox: &Path) -> Vec<(String, String)> {
    let ip = protocol::address::split(agent_address).map_or("", |(ip, _)| ip);
    let own = [("MESOS_CONTAINER_IP", ip), ("PATH", DEFAULT_PATH)];
    let mut variables = own.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    set_sandbox(&mut variables, sandbox);
    variables
}

/// Sets the variables that hold the sandbox path.
pub fn set_sandbox(variables: &mut Vec<(String, String)>, inside: &Path) {
    for name in ["MESOS_SANDBOX", "PWD"] {
        set(variables, name.to_owned(), inside.to_string_lossy().into_owned());
    }
}

pub fn set(variables: &mut Vec<(String, String)>, name: String, value: String) {
    variables.retain(|(known, _)| *known != name);
    variables.push((name, value));
}

/// Overlays the command's variables on the agent's. The last value of a name wins.
pub fn merge(
    mut variables: Vec<(String, String)>,
    command: &v1::CommandInfo,
) -> Result<Vec<(String, String)>, IsolateError> {
    let environment = command.environment.as_ref();
    for variable in environment.iter().flat_map(|environment| &environment.variables) {
        variables.push((variable.name.clone(), value(variable)?));
    }
    let size: usize = variables.iter().map(|(name, value)| name.len() + value.len()).sum();
    if size > BYTES_MAX {
        let message = format!("the environment is {size} bytes; the maximum is {BYTES_MAX}");
        return Err(IsolateError::Refused(message));
    }
    let (mut seen, mut merged) = (HashSet::new(), Vec::new());
    for (name, value) in variables.iter().rev().filter(|(name, _)| seen.insert(name)) {
        merged.push((name.clone(), value.clone()));
    }
    merged.reverse();
    Ok(merged)
}

fn value(variable: &v1::environment::Variable) -> Result<String, IsolateError> {
    let reject = |problem: &str| {
        Err(IsolateError::Refused(format!("environment variable {} {problem}", variable.name)))
    };
    match variable.r#type() {
        Type::Value => Ok(variable.value.clone().unwrap_or_default()),
        Type::Secret => {
            let secret = variable.secret.as_ref().and_then(|secret| secret.value.as_ref());
            let Some(secret) = secret else {
                return reject("is a secret without a value");
            };
            // Checked here, since later errors would reveal the secret.
            match String::from_utf8(secret.data.clone()) {
                Ok(value) if !value.contains('\0') => Ok(value),
                _ => reject("is a secret that is not valid UTF-8 or contains NUL"),
            }
        }
        Type::Unknown => reject("has an unknown type"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variable(name: &str, value: &str) -> v1::environment::Variable {
        v1::environment::Variable {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        }
    }

    fn command(variables: Vec<v1::environment::Variable>) -> v1::CommandInfo {
        let environment = Some(v1::Environment { variables });
        v1::CommandInfo { environment, ..Default::default() }
    }

    #[test]
    fn command_variables_take_precedence() {
        let agent = vec![("PATH".to_owned(), "/bin".to_owned()), ("A".to_owned(), "1".to_owned())];
        let merged = merge(agent, &command(vec![variable("PATH", "/x"), variable("B", "2")]));
        let expected = [("A", "1"), ("PATH", "/x"), ("B", "2")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(merged.expect("plain values"), expected);
    }

    #[test]
    fn secret_variables_must_be_text() {
        let check = |data: Option<&[u8]>, expected: Option<&str>| {
            let mut secret = variable("TOKEN", "");
            secret.r#type = Some(Type::Secret.into());
            let value = data.map(|data| v1::secret::Value { data: data.to_vec() });
            secret.secret = Some(v1::Secret { value, ..v1::Secret::default() });
            let merged = merge(Vec::new(), &command(vec![secret])).map(|all| all[0].1.clone());
            assert_eq!(merged.ok().as_deref(), expected);
        };
        check(Some(b"s3cret"), Some("s3cret"));
        check(Some(b"s3cret\0"), None);
        check(Some(b"\xff"), None);
        check(None, None);
    }

    fn environment(is_checkpointing: bool) -> Vec<String> {
        let (id, checkpoint) = (Some("f".into()), Some(is_checkpointing));
        let variables = variables(&ExecutorContext {
            framework: &v1::FrameworkInfo { id, checkpoint, ..Default::default() },
            executor_id: "e",
            task_id: None,
            agent_id: "a",
            agent_address: "10.0.0.9:5051",
            sandbox: "/s",
            allocation_role: Some("r"),
            shutdown_grace: Duration::from_secs(5),
            recovery_timeout: Duration::from_mins(15),
        });
        variables.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn executor_environment_matches_mesos() {
        let expected = format!(
            "LIBPROCESS_IP=10.0.0.9 LIBPROCESS_PORT=0 MESOS_AGENT_ENDPOINT=10.0.0.9:5051 MESOS_CHECKPOINT=0 MESOS_CONTAINER_IP=10.0.0.9 \
             MESOS_DIRECTORY=/s MESOS_EXECUTOR_ID=e MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD=5secs MESOS_FRAMEWORK_ID=f \
             MESOS_HTTP_COMMAND_EXECUTOR=0 MESOS_SANDBOX=/s MESOS_SLAVE_ID=a MESOS_SLAVE_PID=slave(1)@10.0.0.9:5051 \
             PATH={DEFAULT_PATH} PWD=/s MESOS_ALLOCATION_ROLE=r"
        );
        assert_eq!(environment(false).join(" "), expected);
    }

    #[test]
    fn only_checkpointing_frameworks_wait_for_the_agent() {
        let (mut more, others) = (environment(true), environment(false));
        more.retain(|variable| !others.contains(variable));
        let expected =
            "MESOS_CHECKPOINT=1 MESOS_RECOVERY_TIMEOUT=15mins MESOS_SUBSCRIPTION_BACKOFF_MAX=2secs";
        assert_eq!(more.join(" "), expected);
    }
}
