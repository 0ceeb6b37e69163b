//! Confines a call of the agent API to one task. The call is rebuilt from the fields that were checked.

use platform_state::audit::EXEC;
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{LaunchNestedContainerSession, Type, attach_container_input};
use protocol::v1::{CommandInfo, ContainerId, ContainerInfo};
use task_tools::{Builtin, Tool};

/// What a confined call does.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// It reads the file or directory at a path relative to the sandbox.
    Reads,
    /// It runs a command, as this user or as the task's.
    Runs(Option<String>),
    /// It waits for a command, or attaches to a terminal.
    Attaches,
}

/// Returns a call with only the fields of its type, if it concerns nothing but the sandbox or the `container`.
pub(super) fn confine(
    call: Call,
    container: Option<&ContainerId>,
) -> Result<(Call, Effect), String> {
    let kind = call.r#type();
    let missing = || format!("Expecting '{}' to be present", kind.as_str_name().to_lowercase());
    let mut confined = Call { r#type: call.r#type, ..Call::default() };
    let effect = match kind {
        Type::ReadFile => {
            check_path(&confined.read_file.insert(call.read_file.ok_or_else(missing)?).path)?;
            Effect::Reads
        }
        Type::ListFiles => {
            check_path(&confined.list_files.insert(call.list_files.ok_or_else(missing)?).path)?;
            Effect::Reads
        }
        Type::LaunchNestedContainerSession => {
            let session = call.launch_nested_container_session.ok_or_else(missing)?;
            check_container(session.container_id.parent.as_deref(), container)?;
            check_session(&session)?;
            let user = protocol::access::user_of(session.command.as_ref()).map(str::to_owned);
            confined.launch_nested_container_session = Some(session);
            Effect::Runs(user)
        }
        Type::WaitContainer => {
            let wait = confined.wait_container.insert(call.wait_container.ok_or_else(missing)?);
            check_container(wait.container_id.parent.as_deref(), container)?;
            Effect::Attaches
        }
        Type::AttachContainerOutput => {
            let attach = call.attach_container_output.ok_or_else(missing)?;
            check_attached(
                &confined.attach_container_output.insert(attach).container_id,
                container,
            )?;
            Effect::Attaches
        }
        _ => return Err(format!("A master does not relay {}", kind.as_str_name())),
    };
    Ok((confined, effect))
}

/// Checks the first record of an input stream. The agent accepts no other container in later records.
pub(super) fn check_input(call: &Call, container: Option<&ContainerId>) -> Result<(), String> {
    let attach = call
        .attach_container_input
        .as_ref()
        .filter(|_| call.r#type() == Type::AttachContainerInput);
    let attach = attach.filter(|it| it.r#type() == attach_container_input::Type::ContainerId);
    let id = attach.and_then(|it| it.container_id.as_ref());
    check_attached(id.ok_or("Expecting the first record to name a container")?, container)
}

/// Returns the action and the detail with which a session is audited: its command line, or what a built-in tool does.
pub(super) fn audited(call: &Call) -> (&'static str, String) {
    let session = call.launch_nested_container_session.as_ref();
    let Some(command) = session.and_then(|it| it.command.as_ref()) else {
        return (EXEC, String::new());
    };
    let (mut program, mut arguments) = (command.value().to_owned(), command.arguments.clone());
    if command.shell() {
        return (EXEC, program);
    }
    match Builtin::take(&mut program, &mut arguments) {
        Ok(Some(Builtin::Tool(Tool::Archive(source)))) => ("copy-from", source.path),
        Ok(Some(Builtin::Tool(Tool::Extract(destination)))) => ("copy-to", destination.path),
        Ok(Some(Builtin::Tool(Tool::Processes))) => ("top", String::new()),
        Ok(Some(Builtin::Enter(_)) | None) | Err(_) => {
            let words: Vec<_> =
                std::iter::once(program).chain(arguments.into_iter().skip(1)).collect();
            (EXEC, words.join(" "))
        }
    }
}

/// Makes the path of a confined call absolute.
pub(super) fn resolve(call: &mut Call, sandbox: &str) {
    let paths = call.read_file.iter_mut().map(|it| &mut it.path);
    for path in paths.chain(call.list_files.iter_mut().map(|it| &mut it.path)) {
        *path = format!("{sandbox}/{}", path.trim_start_matches('/'));
    }
}

fn check_path(path: &str) -> Result<(), String> {
    let escapes = path.split('/').any(|it| it == "..");
    if escapes {
        Err("The path must be relative to the sandbox, without '..'".into())
    } else {
        Ok(())
    }
}

fn check_container(named: Option<&ContainerId>, own: Option<&ContainerId>) -> Result<(), String> {
    if own.is_some() && named == own {
        Ok(())
    } else {
        Err("The container does not belong to the task".into())
    }
}

fn check_attached(named: &ContainerId, own: Option<&ContainerId>) -> Result<(), String> {
    check_container(Some(named), own).or_else(|_| check_container(named.parent.as_deref(), own))
}

/// Rejects whatever could give a command more than its task has: secrets, URIs, images, mounts and privileges.
fn check_session(session: &LaunchNestedContainerSession) -> Result<(), String> {
    let command = session.command.clone().unwrap_or_default();
    let CommandInfo { value, arguments, shell, user, environment, .. } = command.clone();
    let has_secrets = environment.iter().flat_map(|it| &it.variables).any(|it| it.secret.is_some());
    let plain =
        CommandInfo { value, arguments, shell, user, environment, ..CommandInfo::default() };
    let is_terminal = |it: &ContainerInfo| {
        *it == ContainerInfo {
            r#type: it.r#type,
            tty_info: it.tty_info,
            ..ContainerInfo::default()
        }
    };
    if has_secrets || command != plain || !session.container.as_ref().is_none_or(is_terminal) {
        return Err(
            "A session can have only a command, a user, plain variables and a terminal".into()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::media::ContentType;
    use serde_json::{Value, json};

    use super::*;

    fn check(kind: &str, message: &Value) -> Option<Effect> {
        let call = json!({"type": kind, kind.to_lowercase(): message, "prune_images": {}});
        let call = ContentType::Json.decode(call.to_string().as_bytes()).expect("a call");
        let own = ContainerId { value: "own".into(), parent: None };
        let (call, effect) = confine(call, Some(&own)).ok()?;
        assert_eq!(call.prune_images, None);
        Some(effect)
    }

    #[test]
    fn built_in_steps_are_audited_by_their_purpose() {
        let audit = |builtin: Builtin, rest: &[&str]| {
            let mut arguments = Vec::from(builtin.words().expect("words"));
            arguments.extend(rest.iter().map(|it| (*it).to_owned()));
            let value = arguments.first().cloned();
            let command =
                CommandInfo { shell: Some(false), value, arguments, ..CommandInfo::default() };
            let session =
                LaunchNestedContainerSession { command: Some(command), ..Default::default() };
            audited(&Call { launch_nested_container_session: Some(session), ..Call::default() })
        };
        let to = task_tools::archive::Destination {
            path: "/data".into(),
            name: None,
            keeps_owners: true,
            purpose: task_tools::archive::Purpose::Copy,
        };
        assert_eq!(audit(Builtin::Tool(Tool::Extract(to)), &[]), ("copy-to", "/data".into()));
        assert_eq!(audit(Builtin::Tool(Tool::Processes), &[]), ("top", String::new()));
        assert_eq!(audit(Builtin::Enter("/srv".into()), &["ls", "-l"]), (EXEC, "ls -l".into()));
    }

    #[test]
    fn calls_reach_only_the_task() {
        let within = |parent: &str| json!({"value": "s", "parent": {"value": parent}});
        assert_eq!(
            check("READ_FILE", &json!({"path": "stdout", "offset": 0})),
            Some(Effect::Reads)
        );
        assert_eq!(check("LIST_FILES", &json!({"path": "a/../../b"})), None);
        assert_eq!(
            check("WAIT_CONTAINER", &json!({"container_id": within("own")})),
            Some(Effect::Attaches)
        );
        assert_eq!(
            check("ATTACH_CONTAINER_OUTPUT", &json!({"container_id": within("other")})),
            None
        );
        assert_eq!(check("KILL_CONTAINER", &json!({"container_id": within("own")})), None);
        let session = |parent, command, container| {
            let session =
                json!({"container_id": within(parent), "command": command, "container": container});
            check("LAUNCH_NESTED_CONTAINER_SESSION", &session)
        };
        let terminal = || json!({"type": "MESOS", "tty_info": {}});
        assert_eq!(
            session("own", json!({"user": "u"}), terminal()),
            Some(Effect::Runs(Some("u".into())))
        );
        assert_eq!(session("other", json!({}), terminal()), None);
        assert_eq!(session("own", json!({"uris": [{"value": "/etc/shadow"}]}), terminal()), None);
        let secret =
            json!({"environment": {"variables": [{"name": "A", "type": "SECRET", "secret": {}}]}});
        assert_eq!(session("own", secret, terminal()), None);
        assert_eq!(session("own", json!({}), json!({"type": "MESOS", "linux_info": {}})), None);
    }
}
