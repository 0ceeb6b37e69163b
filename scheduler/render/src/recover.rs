//! Reconstructs Marathon's instances from the tasks and reservations of its framework.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use protocol::v1;
use scheduler_core::model::{Health, Instance, InstanceTask, Kind, Needs, Path, Port, Spec, Uuid};
use scheduler_core::{State, View};
use statemachine::framework::Framework;
use statemachine::resources::{Name, Resource, Value};
use statemachine::task::{Executor, Task};
use statemachine::{AgentId, ExecutorKey, Time};

use crate::id::{parse_instance, split_id};

/// The instances of a framework, and the reasons why others cannot be adopted.
#[derive(Debug, Default)]
pub struct Recovered {
    pub instances: BTreeMap<Path, Vec<Instance>>,
    pub problems: BTreeSet<String>,
}

/// What the cluster holds of one instance.
#[derive(Default)]
struct Parts<'a> {
    /// The live tasks, with the end of their ids.
    tasks: Vec<(&'a Task, &'a str)>,
    reservation: Option<(AgentId, &'a Bytes)>,
    reserved: Vec<&'a Resource>,
}

/// Matches a framework's tasks and reservations with the defined services.
pub fn recover(state: &State, view: View<'_>, framework: &Framework) -> Recovered {
    let (mut recovered, mut found) = (Recovered::default(), BTreeMap::<_, Parts<'_>>::new());
    for task in view.cluster.tasks_of(framework.id).filter(|it| !it.state.is_terminal()) {
        let Some((service, instance, suffix)) = split_id(&task.key.task) else {
            recovered.problems.insert(format!("task {} is not Marathon's", task.key.task));
            continue;
        };
        found.entry((service, instance)).or_default().tasks.push((task, suffix));
    }
    for agent in view.cluster.agents.values() {
        for resource in &agent.total {
            let Some(labels) = resource.dynamic_reservation().map(|it| &it.labels) else {
                continue;
            };
            let Some(key) = reserving_instance(labels, &framework.wire_id) else { continue };
            let parts = found.entry(key).or_default();
            parts.reservation = Some((agent.id, labels));
            parts.reserved.push(resource);
        }
    }
    for ((id, uuid), parts) in found {
        let instance = match state.service(&id) {
            Some(service) => parts.instance(uuid, &service.current.spec, view),
            // A reservation that Marathon left behind stays as it is.
            None if parts.tasks.is_empty() => continue,
            None => Err("it is not defined; import it, or kill its tasks".into()),
        };
        match instance {
            Ok(Some(instance)) => recovered.instances.entry(id).or_default().push(instance),
            Ok(None) => {}
            Err(cause) => drop(recovered.problems.insert(format!("{id}: {cause}"))),
        }
    }
    recovered
}

fn reserving_instance(labels: &[u8], framework: &str) -> Option<(Path, Uuid)> {
    let labels = v1::Labels::decode(labels).ok()?.labels;
    let label = |key: &str| labels.iter().find(|it| it.key == key)?.value.as_deref();
    parse_instance(label("marathon_task_id")?)
        .filter(|_| label("marathon_framework_id") == Some(framework))
}

impl Parts<'_> {
    /// Returns `None` for a reservation without tasks that the definition cannot use.
    fn instance(&self, id: Uuid, spec: &Spec, view: View<'_>) -> Result<Option<Instance>, String> {
        let (needs, now) = (&spec.needs, view.now);
        let volumes = self.reserved.iter().filter(|it| it.volume_id().is_some()).count();
        if self.tasks.is_empty() && (volumes == 0 || !needs.is_stateful()) {
            return Ok(None);
        }
        if volumes != needs.volumes.len() {
            let defined = needs.volumes.len();
            return Err(format!("instance {id} has {volumes} volumes, but {defined} are defined"));
        }
        let mut roles = self.reserved.iter().filter_map(|it| it.dynamic_reservation());
        if let Some(other) = roles.find(|it| !needs.role.is_within(&it.role)) {
            return Err(format!("its volumes belong to role '{}'; set that role", other.role));
        }
        let tasks = self.ordered_tasks(spec).ok_or_else(|| {
            format!("the tasks of instance {id} differ from the definition; kill them")
        })?;
        let first = tasks.first();
        let executor = first.and_then(|task| {
            let (agent, framework) = (task.agent, task.key.framework);
            let key = ExecutorKey { agent, framework, executor: task.executor.clone()? };
            view.cluster.executors.get(&key).map(AsRef::as_ref)
        });
        let held = if tasks.is_empty() {
            port_numbers(self.reserved.iter().copied()).collect()
        } else {
            host_ports(&tasks, executor)
        };
        let ports = assign_ports(needs, held)
            .ok_or_else(|| format!("the host ports of instance {id} differ from the definition"))?;
        let agent = first.map(|it| it.agent).or(self.reservation.map(|(agent, _)| agent));
        let incarnations =
            self.tasks.iter().filter_map(|(_, suffix)| suffix.rsplit('.').next()?.parse().ok());
        Ok(agent.map(|agent| Instance {
            id,
            incarnation: incarnations.max().unwrap_or(1),
            version: now,
            agent,
            launched_at: first.map_or(Time(0), |it| it.launched_at),
            tasks: tasks.iter().map(|it| instance_task(it)).collect(),
            ports,
            // The checks that Marathon ran itself have no results here.
            ready_at: first.map(|_| now),
            silence: None,
            stopping: None,
            reservation: self.reservation.filter(|_| needs.is_stateful()).map(|it| it.1.clone()),
            ..Instance::new(id, agent, now, now)
        }))
    }

    /// Returns one task per task of the definition, or none for a stopped instance.
    fn ordered_tasks(&self, spec: &Spec) -> Option<Vec<&Task>> {
        if self.tasks.len() != spec.tasks.len() {
            return self.tasks.is_empty().then(Vec::new);
        }
        let named = |name: &str| {
            let is_named =
                |suffix: &str| spec.kind == Kind::App || suffix.split('.').next() == Some(name);
            self.tasks.iter().find(|(_, suffix)| is_named(suffix)).map(|(task, _)| *task)
        };
        spec.tasks.iter().map(|it| named(&it.name)).collect()
    }
}

/// Assigns an instance's host ports, in their order, to those of the definition.
fn assign_ports(needs: &Needs, mut free: Vec<u16>) -> Option<Vec<u16>> {
    let is_fixed = |number: u16| needs.ports.iter().any(|it| it.fixed == Some(number));
    let assign = |port: &Port| {
        let suits = |it: &u16| port.fixed.map_or_else(|| !is_fixed(*it), |fixed| fixed == *it);
        let index = free.iter().position(suits)?;
        Some(free.remove(index))
    };
    needs.ports.iter().map(assign).collect()
}

fn instance_task(task: &Task) -> InstanceTask {
    let result = task.statuses.iter().rev().find_map(|it| Some((it.healthy?, it.at)));
    let health = result.map(|(is_healthy, at)| {
        let success = is_healthy.then_some(at);
        Box::new(Health {
            failures: (!is_healthy).into(),
            first_success: success,
            last_success: success,
            last_failure: (!is_healthy).then_some(at),
            cause: None,
        })
    });
    InstanceTask { id: task.key.task.clone(), health, ended: None }
}

/// Returns an instance's host ports in the order of its definition, which resources do not keep. Those of a pod belong
/// to its executor.
fn host_ports(tasks: &[&Task], executor: Option<&Executor>) -> Vec<u16> {
    let mapped = |container: Option<v1::ContainerInfo>| -> Vec<u32> {
        let container = container.unwrap_or_default();
        let docker = container.docker.iter().flat_map(|it| &it.port_mappings);
        let network = container.network_infos.iter().flat_map(|it| &it.port_mappings);
        docker.map(|it| it.host_port).chain(network.map(|it| it.host_port)).collect()
    };
    let info = executor.and_then(|it| v1::ExecutorInfo::decode(&*it.payload).ok());
    let mut declared = mapped(info.and_then(|it| it.container));
    for task in tasks {
        let info = v1::TaskInfo::decode(&*task.payload).unwrap_or_default();
        let published = info.discovery.and_then(|it| it.ports).unwrap_or_default().ports;
        declared.extend(mapped(info.container));
        declared.extend(published.iter().map(|it| it.number));
    }
    let resources = tasks.iter().map(|it| &it.resources).chain(executor.map(|it| &it.resources));
    let mut ports: Vec<u16> = port_numbers(resources.flatten()).collect();
    ports.sort_by_cached_key(|port| {
        declared.iter().position(|it| *it == u32::from(*port)).unwrap_or(usize::MAX)
    });
    ports
}

fn port_numbers<'a>(resources: impl Iterator<Item = &'a Resource>) -> impl Iterator<Item = u16> {
    let ranges = resources.filter(|it| it.name == Name::Ports).filter_map(|it| {
        if let Value::Ranges(ranges) = &it.value { Some(ranges.iter()) } else { None }
    });
    ranges.flatten().flat_map(|(begin, end)| (begin..=end).map_while(|it| u16::try_from(it).ok()))
}
