//! Renders the LAUNCH or `LAUNCH_GROUP` of an instance, with Marathon's names and environment.

mod checks;
mod command;
mod container;
mod id;
mod recover;

use prost::Message;
use protocol::v1::{self, offer};
use scheduler_core::Launch;
use scheduler_core::model::{Instance, Kind, Path, Spec, Uuid};
use serde_json::Value;
use statemachine::State;
use statemachine::resources::Resources;
use statemachine::task::Task;

pub use self::id::{instance_name, parse_instance};
pub(crate) use self::recover::{Recovered, recover};
use crate::definition::{Endpoint, Shape};
use crate::json::{Fields, document};

/// A declared port with the numbers that one instance has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BoundPort<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) host: Option<u16>,
    /// The port that the task listens on.
    pub(crate) container: u16,
}

pub(crate) fn bind<'a>(shape: &'a Shape<'_>, instance: &Instance) -> Vec<BoundPort<'a>> {
    let mut allocated = instance.ports.iter().copied();
    let bind = |endpoint: &'a Endpoint| {
        let host = endpoint.host.and_then(|_| allocated.next());
        BoundPort { endpoint, host, container: endpoint.container.or(host).unwrap_or_default() }
    };
    shape.endpoints.iter().map(bind).collect()
}

/// The inputs that all tasks of an instance share.
struct Rendering<'a> {
    launch: &'a Launch<'a>,
    shape: &'a Shape<'a>,
    ports: Vec<BoundPort<'a>>,
    hostname: &'a str,
}

/// Builds the operation that launches an instance. `write` converts resources to their wire form.
pub fn operation(
    cluster: &State,
    launch: &Launch<'_>,
    write: impl Fn(&Resources) -> Vec<v1::Resource>,
) -> offer::Operation {
    let (spec, instance) = (&launch.version.spec, launch.instance);
    let document = document(spec);
    let shape = Shape::of(spec.kind, &document);
    let hostname =
        cluster.agents.get(&instance.agent).map_or("", |agent| &agent.description.hostname);
    let rendering = Rendering { launch, shape: &shape, ports: bind(&shape, instance), hostname };
    let tasks = instance.tasks.iter().zip(launch.tasks).zip(&shape.tasks).enumerate();
    let tasks = tasks.map(|(index, ((own, resources), task))| v1::TaskInfo {
        task_id: (*own.id).into(),
        agent_id: cluster.agent_text(instance.agent).into(),
        resources: write(resources),
        ..rendering.task(index, task, &own.id)
    });
    let tasks = tasks.collect();
    let mut operation = offer::Operation::default();
    let Some(resources) = launch.executor else {
        operation.set_type(offer::operation::Type::Launch);
        operation.launch = Some(offer::operation::Launch { task_infos: tasks });
        return operation;
    };
    let executor = v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Default as i32),
        executor_id: format!(
            "{}.{}",
            instance_name(launch.service, instance.id),
            instance.incarnation
        )
        .into(),
        framework_id: cluster.frameworks.get(&launch.framework).map(|it| (*it.wire_id).into()),
        resources: write(resources),
        container: container::of_executor(&rendering),
        labels: labels(&document["labels"]),
        ..v1::ExecutorInfo::default()
    };
    operation.set_type(offer::operation::Type::LaunchGroup);
    operation.launch_group =
        Some(offer::operation::LaunchGroup { executor, task_group: v1::TaskGroupInfo { tasks } });
    operation
}

impl Rendering<'_> {
    fn task(&self, index: usize, task: &Value, id: &str) -> v1::TaskInfo {
        let reversed = self.launch.service.segments().rev().collect::<Vec<_>>().join(".");
        let limit = |(name, it): (&String, &Value)| {
            (name.clone(), v1::value::Scalar { value: it.as_f64().unwrap_or(f64::INFINITY) })
        };
        let grace_period = task["taskKillGracePeriodSeconds"]
            .as_f64()
            .map(|it| v1::DurationInfo { nanoseconds: (it * 1e9) as i64 });
        v1::TaskInfo {
            name: task["name"].as_str().unwrap_or(&reversed).to_owned(),
            command: Some(command::of_task(self, task, id)),
            container: container::of_task(self, task),
            health_check: task["healthChecks"].get(0).map(|it| checks::health(it, &self.ports)),
            check: task["readinessChecks"].get(0).map(|it| checks::readiness(it, &self.ports)),
            kill_policy: grace_period.map(|it| v1::KillPolicy { grace_period: Some(it) }),
            labels: labels(&task["labels"]),
            discovery: Some(self.discovery(index, reversed)),
            limits: task["resourceLimits"].entries().map(limit).collect(),
            ..v1::TaskInfo::default()
        }
    }

    fn discovery(&self, task: usize, name: String) -> v1::DiscoveryInfo {
        let is_routed = self.shape.document["networks"][0]["mode"] == "container";
        let own = self.ports.iter().filter(|it| it.endpoint.task == task);
        let ports = own.flat_map(|port| {
            let number =
                if is_routed { port.container } else { port.host.unwrap_or(port.container) };
            port.endpoint.protocols.iter().map(move |protocol| v1::Port {
                number: number.into(),
                name: port.endpoint.name.clone(),
                protocol: Some(protocol.clone()),
                labels: labels(&port.endpoint.labels),
                ..v1::Port::default()
            })
        });
        v1::DiscoveryInfo {
            visibility: v1::discovery_info::Visibility::Framework as i32,
            name: Some(name),
            ports: Some(v1::Ports { ports: ports.collect() }),
            ..v1::DiscoveryInfo::default()
        }
    }

    fn is_pod(&self) -> bool {
        self.shape.kind == Kind::Pod
    }

    /// Builds the reference for an entry of `secrets`. Only the agent resolves it.
    fn secret(&self, entry: &Value) -> v1::Secret {
        let source =
            self.shape.document["secrets"][entry.text()]["source"].text().trim_start_matches('/');
        let (name, key) = source
            .rsplit_once('/')
            .map_or((source, None), |(name, key)| (name, Some(key.to_owned())));
        v1::Secret {
            r#type: Some(v1::secret::Type::Reference as i32),
            reference: Some(v1::secret::Reference { name: name.to_owned(), key }),
            value: None,
        }
    }
}

fn labels(map: &Value) -> Option<v1::Labels> {
    let label = |(key, value): (&String, &Value)| v1::Label {
        key: key.clone(),
        value: Some(value.text().to_owned()),
    };
    let labels: Vec<_> = map.entries().map(label).collect();
    (!labels.is_empty()).then_some(v1::Labels { labels })
}

/// Encodes the labels that Marathon puts on a stateful instance's reservation.
pub fn reservation_labels(framework: &str, service: &Path, instance: Uuid) -> Vec<u8> {
    let map = serde_json::json!({"marathon_framework_id": framework, "marathon_task_id": instance_name(service, instance)});
    labels(&map).unwrap_or_default().encode_to_vec()
}

/// Decodes the latest status that a task's agent sent.
pub(crate) fn agent_status(task: &Task) -> v1::TaskStatus {
    let payload = task.statuses.iter().rev().map(|it| &it.payload).find(|it| !it.is_empty());
    payload.and_then(|it| v1::TaskStatus::decode(&**it).ok()).unwrap_or_default()
}

/// Returns whether a task's latest check result is one of `httpStatusCodesForReady`.
pub fn is_ready(spec: &Spec, task: &Task) -> bool {
    let code = agent_status(task).check_status.and_then(|it| it.http?.status_code);
    code.is_some_and(|code| {
        document(spec)["readinessChecks"][0]["httpStatusCodesForReady"]
            .items()
            .contains(&code.into())
    })
}
