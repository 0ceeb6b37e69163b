//! Operator calls for nested and standalone containers, including the deprecated `*_NESTED_*` forms.
#![expect(deprecated, reason = "executors still use the old names")]

use std::os::unix::net::UnixStream;

use agent_core::decide::{ContainerCall, ContainerResponse, Input};
use agent_model::allocation::scalar;
use agent_model::container_id;
use futures::channel::oneshot;
use http::StatusCode;
use prost::Message;
use protocol::v1;
use protocol::v1::agent::call::{LaunchContainer, Type};
use protocol::v1::agent::{Call, Response, response};

use super::access::{Caller, ContainerAction};
use super::reply::{self, Reply};
use super::request::PostedCall;
use super::{Api, attach, port_forward};

/// Maximum size of a container definition, which is stored for the container's lifetime.
const LAUNCH_BYTES_MAX: usize = 1 << 20;

/// An operation that a client requests on a container.
#[derive(Debug)]
enum Operation {
    Launch(Box<LaunchContainer>),
    /// A launch whose response streams the container's output.
    Session(Box<LaunchContainer>),
    Wait,
    Kill(Option<i32>),
    Remove,
    /// Attach to the container's output.
    Watch,
}

impl Operation {
    fn as_use(&self) -> ContainerAction<'_> {
        match self {
            Self::Launch(launch) => ContainerAction::Launch(launch.command.as_ref()),
            Self::Session(launch) => ContainerAction::Session(launch.command.as_ref()),
            Self::Wait => ContainerAction::Wait,
            Self::Kill(_) => ContainerAction::Kill,
            Self::Remove => ContainerAction::Remove,
            Self::Watch => ContainerAction::Output,
        }
    }
}

/// Handles a container call. Returns `None` for other calls.
pub(super) async fn handle(
    api: &Api,
    caller: &Caller,
    kind: Type,
    posted: &mut PostedCall<Call>,
) -> Option<Reply> {
    let checked = operation(kind, &posted.call)?.and_then(|(id, operation)| {
        let id = container_id::from_wire(&id)?;
        check(&id, kind, &operation).map(|()| (id, operation))
    });
    // A wait may last long, and the call may be large.
    posted.call = Call::default();
    let (id, operation) = match checked {
        Ok(checked) => checked,
        Err(problem) => {
            let message = format!("Failed to validate agent::Call: {problem}");
            return Some(reply::bad_request(message));
        }
    };
    let caller = match caller.above_container(api, &id).await {
        Ok(caller) => caller,
        Err(rejection) => return Some(*rejection),
    };
    if let Err(rejection) = caller.check_use(api, &id, operation.as_use()) {
        return Some(*rejection);
    }
    if let Operation::Launch(launch) | Operation::Session(launch) = &operation
        && let Err(rejection) = caller.check_secrets(api, launch)
    {
        return Some(*rejection);
    }
    let call = match operation {
        Operation::Session(launch) => return Some(session(api, id, launch, posted).await),
        Operation::Watch => return Some(attach::output(api, &id, posted).await),
        Operation::Launch(launch) => ContainerCall::Launch { launch, owner: None },
        Operation::Wait => ContainerCall::Wait,
        Operation::Kill(signal) => ContainerCall::Kill { signal: signal.unwrap_or(libc::SIGKILL) },
        Operation::Remove => ContainerCall::Remove,
    };
    let outcome = submit(api, id.clone(), call).await;
    Some(respond(&id, outcome, kind, posted))
}

/// Forwards a TCP connection. That needs the permissions of a session in the container, which could open it too.
pub(super) async fn forward_port(
    api: &Api,
    caller: &Caller,
    request: http::Request<hyper::body::Incoming>,
) -> Reply {
    let host = port_forward::Host {
        data: &api.data,
        containerizer: &*api.containerizer,
        runtime_dir: api.config.runtime_dir(),
        ip: api.address.ip(),
    };
    let authorize = |id: &str| {
        caller.check_use(
            api,
            &container_id::within(id, "port-forward"),
            ContainerAction::Session(None),
        )
    };
    port_forward::handle(&host, authorize, request).await
}

/// Extracts the container id and the operation. Returns `None` for other calls.
fn operation(kind: Type, call: &Call) -> Option<Result<(v1::ContainerId, Operation), String>> {
    let nested = |container_id: &v1::ContainerId, command: &Option<_>, container: &Option<_>| {
        let (command, container) = (command.clone(), container.clone());
        let container_id = container_id.clone();
        Box::new(LaunchContainer { container_id, command, container, ..Default::default() })
    };
    let found = match kind {
        Type::LaunchContainer => call
            .launch_container
            .as_ref()
            .map(|it| (it.container_id.clone(), Operation::Launch(Box::new(it.clone())))),
        Type::LaunchNestedContainer => call.launch_nested_container.as_ref().map(|it| {
            let launch = nested(&it.container_id, &it.command, &it.container);
            (it.container_id.clone(), Operation::Launch(launch))
        }),
        Type::LaunchNestedContainerSession => {
            call.launch_nested_container_session.as_ref().map(|it| {
                let launch = nested(&it.container_id, &it.command, &it.container);
                (it.container_id.clone(), Operation::Session(launch))
            })
        }
        Type::WaitContainer => {
            call.wait_container.as_ref().map(|it| (it.container_id.clone(), Operation::Wait))
        }
        Type::WaitNestedContainer => {
            call.wait_nested_container.as_ref().map(|it| (it.container_id.clone(), Operation::Wait))
        }
        Type::KillContainer => call
            .kill_container
            .as_ref()
            .map(|it| (it.container_id.clone(), Operation::Kill(it.signal))),
        Type::KillNestedContainer => call
            .kill_nested_container
            .as_ref()
            .map(|it| (it.container_id.clone(), Operation::Kill(it.signal))),
        Type::RemoveContainer => {
            call.remove_container.as_ref().map(|it| (it.container_id.clone(), Operation::Remove))
        }
        Type::RemoveNestedContainer => call
            .remove_nested_container
            .as_ref()
            .map(|it| (it.container_id.clone(), Operation::Remove)),
        Type::AttachContainerOutput => call
            .attach_container_output
            .as_ref()
            .map(|it| (it.container_id.clone(), Operation::Watch)),
        _ => return None,
    };
    let field = kind.as_str_name().to_lowercase();
    Some(found.ok_or_else(|| format!("Expecting '{field}' to be present")))
}

/// Validates an operation against the rules for nested and standalone containers.
fn check(id: &str, kind: Type, operation: &Operation) -> Result<(), String> {
    let is_nested = container_id::parent(id).is_some();
    if !is_nested && kind.as_str_name().contains("NESTED") {
        return Err("Expecting 'container_id.parent' to be present".to_owned());
    }
    if let Operation::Kill(Some(signal)) = operation
        && !(1..=libc::SIGRTMAX()).contains(signal)
    {
        return Err(format!("Invalid signal {signal}"));
    }
    let (Operation::Launch(launch) | Operation::Session(launch)) = operation else { return Ok(()) };
    if launch.encoded_len() > LAUNCH_BYTES_MAX {
        return Err(format!("A container definition must not exceed {LAUNCH_BYTES_MAX} bytes"));
    }
    protocol::resource::validate_all(&launch.resources).map_err(|error| error.to_string())?;
    check_limits(launch)?;
    let linux = launch.container.as_ref().and_then(|info| info.linux_info.as_ref());
    let shares = linux.and_then(|linux| linux.share_cgroups);
    let is_deep = container_id::path(id).count() > 2;
    if is_deep && (!launch.resources.is_empty() || !launch.limits.is_empty()) {
        return Err(
            "A container nested more than one level deep cannot have its own resources".to_owned()
        );
    }
    if is_nested && shares == Some(false) {
        if is_deep || matches!(operation, Operation::Session(_)) {
            return Err("'share_cgroups' must not be false for a session or a container nested more than one level deep"
                .to_owned());
        }
        // Mesos fails such a launch, because its isolators find no memory resource.
        let is_named = |name| launch.resources.iter().any(|resource| resource.name == name);
        if !is_named("cpus") || !is_named("mem") {
            return Err("A container with its own cgroups requires 'cpus' and 'mem' in 'resources'; use LAUNCH_CONTAINER"
                .to_owned());
        }
    }
    if !is_nested && shares == Some(true) {
        return Err("A standalone container has no parent to share cgroups with".to_owned());
    }
    let is_plain = |resource: &v1::Resource| {
        resource.reservations.is_empty() && resource.revocable.is_none() && resource.disk.is_none()
    };
    if !launch.resources.iter().all(is_plain) {
        return Err("A nested or standalone container cannot use reserved or revocable resources or persistent volumes"
            .to_owned());
    }
    Ok(())
}

/// Validates limits by the same rules as for tasks.
fn check_limits(launch: &LaunchContainer) -> Result<(), String> {
    for (name, limit) in &launch.limits {
        let (limit, requested) = (limit.value, scalar(&launch.resources, name));
        if !["cpus", "mem"].contains(&name.as_str()) {
            return Err(format!("Only 'cpus' and 'mem' can be limited, not '{name}'"));
        }
        if requested == 0.0 {
            return Err(format!("A limit on '{name}' requires a request for that resource"));
        }
        if limit.is_nan() || limit < requested {
            return Err(format!(
                "The limit on '{name}' ({limit}) is below its request ({requested})"
            ));
        }
    }
    Ok(())
}

/// Submits a call to the state machine. Returns `None` if the agent is shutting down.
async fn submit(api: &Api, container_id: String, call: ContainerCall) -> Option<ContainerResponse> {
    let (reply, outcome) = oneshot::channel();
    api.inputs.send(Input::ClientCall { container_id, call, reply }).await.ok()?;
    outcome.await.ok()
}

fn respond(
    id: &str,
    outcome: Option<ContainerResponse>,
    kind: Type,
    posted: &PostedCall<Call>,
) -> Reply {
    match outcome {
        Some(ContainerResponse::Done) => reply::empty(),
        Some(ContainerResponse::IsInUse) => reply::accepted(),
        Some(ContainerResponse::IsUnknown) => {
            // Clients match on both of these messages.
            let message = if matches!(kind, Type::KillContainer | Type::KillNestedContainer) {
                format!("Container '{id}' cannot be found (or is already killed)")
            } else {
                format!("Container {id} cannot be found")
            };
            reply::text(StatusCode::NOT_FOUND, message)
        }
        Some(ContainerResponse::IsRunning) => {
            let message = format!("Container '{id}' has not terminated");
            reply::text(StatusCode::INTERNAL_SERVER_ERROR, message)
        }
        Some(ContainerResponse::Refused(reason)) => reply::bad_request(reason),
        Some(ContainerResponse::Ended(end)) => {
            let response = ended(*end, kind == Type::WaitNestedContainer);
            reply::message(posted.response_type, posted.response_type.encode(&response))
        }
        None => reply::text(StatusCode::SERVICE_UNAVAILABLE, "The agent is shutting down"),
    }
}

fn ended(end: response::WaitContainer, by_old_name: bool) -> Response {
    let mut response = Response::default();
    if by_old_name {
        response.r#type = Some(response::Type::WaitNestedContainer.into());
        response.wait_nested_container = Some(response::WaitNestedContainer {
            exit_status: end.exit_status,
            state: end.state,
            reason: end.reason,
            limitation: end.limitation,
            message: end.message,
        });
    } else {
        response.r#type = Some(response::Type::WaitContainer.into());
        response.wait_container = Some(end);
    }
    response
}

/// Launches a session. Its connection to the shim is created first, so the container is killed whenever the client
/// disconnects.
async fn session(
    api: &Api,
    id: String,
    launch: Box<LaunchContainer>,
    posted: &PostedCall<Call>,
) -> Reply {
    let (ours, theirs) = match UnixStream::pair() {
        Ok(pair) => pair,
        Err(error) => {
            let message = format!("Cannot connect to the container: {error}");
            return reply::text(StatusCode::INTERNAL_SERVER_ERROR, message);
        }
    };
    let call = ContainerCall::Launch { launch, owner: Some(theirs.into()) };
    match submit(api, id.clone(), call).await {
        Some(ContainerResponse::Done) => attach::records(ours, posted),
        outcome => respond(&id, outcome, Type::LaunchNestedContainerSession, posted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_launch(id: &str, kind: Type, change: impl FnOnce(&mut LaunchContainer)) -> bool {
        let mut launch = LaunchContainer::default();
        change(&mut launch);
        check(id, kind, &Operation::Launch(Box::new(launch))).is_ok()
    }

    fn sharing(share_cgroups: bool) -> impl FnOnce(&mut LaunchContainer) {
        let share_cgroups = Some(share_cgroups);
        let linux_info = Some(v1::LinuxInfo { share_cgroups, ..Default::default() });
        let info = v1::ContainerInfo { linux_info, ..Default::default() };
        |launch| launch.container = Some(info)
    }

    #[test]
    fn launch_is_validated_by_nesting_level() {
        let cpus = || v1::Resource::scalar("cpus", 1.0);
        let new = Type::LaunchContainer;
        assert!(check_launch("a", new, |_| {}) && check_launch("a.b", new, |_| {}));
        assert!(!check_launch("a", Type::LaunchNestedContainer, |_| {}));
        assert!(check_launch("a", new, |launch| launch.resources = vec![cpus()]));
        assert!(check_launch("a.b", new, |launch| launch.resources = vec![cpus()]));
        assert!(!check_launch("a.b.c", new, |launch| launch.resources = vec![cpus()]));
        let reserved =
            v1::Resource { reservations: vec![v1::resource::ReservationInfo::default()], ..cpus() };
        assert!(!check_launch("a", new, |launch| launch.resources = vec![reserved]));
        assert!(check_launch("a", new, sharing(false)) && !check_launch("a", new, sharing(true)));
        assert!(check_launch("a.b", new, sharing(true)));
        let separate = |launch: &mut LaunchContainer| {
            sharing(false)(launch);
            launch.resources = vec![cpus(), v1::Resource::scalar("mem", 64.0)];
        };
        assert!(check_launch("a.b", new, separate) && !check_launch("a.b.c", new, separate));
        assert!(!check_launch("a.b", new, sharing(false)), "it has no resources");
    }

    #[test]
    fn resources_and_limits_are_validated() {
        let check = |mem: f64, (name, limit): (&str, f64), expected: &str| {
            let launch = LaunchContainer {
                resources: vec![v1::Resource::scalar("mem", mem)],
                limits: [(name.to_owned(), v1::value::Scalar { value: limit })].into(),
                ..Default::default()
            };
            let checked = check("a", Type::LaunchContainer, &Operation::Launch(Box::new(launch)));
            let problem = checked.err().unwrap_or_default();
            assert!(problem.contains(expected) && problem.is_empty() == expected.is_empty());
        };
        check(64.0, ("mem", 64.0), "");
        check(64.0, ("mem", f64::INFINITY), "");
        check(-64.0, ("mem", 64.0), "resource 'mem'");
        check(f64::NAN, ("mem", 64.0), "resource 'mem'");
        check(64.0, ("mem", 63.0), "'mem' (63)");
        check(64.0, ("mem", f64::NAN), "'mem' (NaN)");
        check(64.0, ("cpus", 1.0), "'cpus' requires a request");
        check(64.0, ("disk", 64.0), "not 'disk'");
    }

    #[test]
    fn container_calls_require_their_message() {
        for kind in [Type::LaunchContainer, Type::WaitNestedContainer, Type::AttachContainerOutput]
        {
            assert!(matches!(operation(kind, &Call::default()), Some(Err(_))), "{kind:?}");
        }
        assert!(operation(Type::GetHealth, &Call::default()).is_none());
    }
}
