//! How long a task may take to exit.

use std::time::Duration;

use agent_model::check::LONGEST;
use container_model::{Options, Parameter};
use protocol::v1;
use task_launch::Form;

use super::Settings;

/// Kill grace period of a task without a kill policy.
pub(super) const DEFAULT_KILL_GRACE: Duration = Duration::from_secs(3);
/// Docker's default, which services and jobs with an image get instead.
pub(super) const IMAGE_KILL_GRACE: Duration = Duration::from_secs(10);

/// Converts a wire duration. A negative one, which the master rejects, becomes zero.
pub(super) fn duration(info: v1::DurationInfo) -> Duration {
    Duration::from_nanos(u64::try_from(info.nanoseconds).unwrap_or(0))
}

/// Returns the grace period of the task's kill policy, else of its Docker parameter `stop-timeout`, else the default.
pub(super) fn kill_grace(task: &v1::TaskInfo, settings: &Settings) -> Duration {
    let policy = task.kill_policy.as_ref().and_then(|policy| policy.grace_period).map(duration);
    let docker =
        task.container.as_ref().filter(|it| it.r#type() == v1::container_info::Type::Docker);
    let has_image = docker.is_some()
        || task.container.iter().flat_map(|it| &it.mesos).any(|it| it.image.is_some());
    // Only the built-in scheduler sends the typed form.
    let is_own = has_image && Form::of(task) == Form::Typed;
    let configured = settings.docker_stop_timeout.filter(|_| is_own || docker.is_some());
    let of_docker = docker.and_then(|container| {
        let given = container.docker.iter().flat_map(|it| &it.parameters);
        let parameters: Vec<_> = given.map(|it| Parameter::new(&it.key, &it.value)).collect();
        let mut options = Options::default();
        // An invalid parameter fails the launch.
        options.apply(&parameters);
        let seconds = options.process.stop_timeout.filter(|_| !settings.ignores_stop_timeout)?;
        // As in Docker, a negative number waits indefinitely.
        Some(u64::try_from(seconds).map_or(LONGEST, Duration::from_secs).min(LONGEST))
    });
    let default = if is_own { IMAGE_KILL_GRACE } else { DEFAULT_KILL_GRACE };
    policy.or(of_docker).or(configured).unwrap_or(default)
}
