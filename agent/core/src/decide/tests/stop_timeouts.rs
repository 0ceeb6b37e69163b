//! The grace period of a task that has no kill policy.

use std::time::Duration;

use protocol::v1;
use protocol::v1::container_info::{MesosInfo, Type};
use task_launch::{Form, LaunchMessage};

use super::settings;
use crate::decide::Settings;
use crate::decide::grace::kill_grace;

#[test]
fn only_services_and_jobs_with_an_image_get_dockers_default() {
    let docker = v1::ContainerInfo { r#type: Type::Docker.into(), ..Default::default() };
    let mesos = Some(MesosInfo { image: Some(v1::Image::default()) });
    let image = v1::ContainerInfo { r#type: Type::Mesos.into(), mesos, ..Default::default() };
    for (container, is_own, expected) in [
        (Some(docker.clone()), true, [10, 60]),
        (Some(image.clone()), true, [10, 60]),
        (None, true, [3, 3]),
        (Some(docker), false, [3, 60]),
        (Some(image), false, [3, 3]),
    ] {
        let mut task = v1::TaskInfo { container, ..Default::default() };
        if is_own {
            LaunchMessage::default().attach(Form::Typed, &mut task, None);
        }
        let seconds = [None, Some(Duration::from_secs(60))].map(|docker_stop_timeout| {
            kill_grace(&task, &Settings { docker_stop_timeout, ..settings() }).as_secs()
        });
        assert_eq!(seconds, expected, "{task:?}");
    }
}
