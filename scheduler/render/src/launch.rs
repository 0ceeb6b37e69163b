//! Builds the LAUNCH or `LAUNCH_GROUP` of a service's instance or a job's attempt.

use std::borrow::Cow;

use protocol::v1::{self, offer};
use scheduler_core::members::host_name;
use scheduler_core::model::Images;
use scheduler_core::template::{Command, Container, Pod, Template};
use scheduler_core::volumes::replica_launch;
use scheduler_core::{JobLaunch, Launch};
use statemachine::resources::Resources;
use statemachine::{AgentId, State};

use crate::container::{self, Shared, labels};
use crate::id::instance_name;
use crate::ports::bind;
use crate::{check_plan, environment, message, task};

/// Builds the operation that launches an instance. `write` converts resources to their wire form.
pub fn instance(
    cluster: &State,
    launch: &Launch<'_>,
    write: impl Fn(&Resources) -> Vec<v1::Resource>,
) -> offer::Operation {
    let (template, instance) = (&*launch.version.spec.template, launch.instance);
    // The persistent volumes are among the resources.
    let Template { containers, pod, network: _, volumes: _, routes: _ } = template;
    let shared = shared_by_tasks(cluster, launch);
    let name = launch.service.segments().rev().collect::<Vec<_>>().join(".");
    let host = hostname(cluster, instance.agent);
    let mut executor = pod.as_deref().zip(launch.executor).map(|(pod, resources)| {
        let Pod { resources: _, labels: own, linux } = pod;
        let id = format!("{}.{}", instance_name(launch.service, instance.id), instance.incarnation);
        v1::ExecutorInfo {
            r#type: Some(v1::executor_info::Type::Default as i32),
            executor_id: id.into(),
            framework_id: cluster.frameworks.get(&launch.framework).map(|it| (*it.wire_id).into()),
            resources: write(resources),
            container: container::of_executor(&shared, linux.as_ref()),
            labels: labels(own),
            ..v1::ExecutorInfo::default()
        }
    });
    let tasks = instance.tasks.iter().zip(launch.tasks).zip(containers).enumerate();
    let tasks = tasks.map(|(index, ((own, resources), container))| {
        let mut generated = environment::common(host, &own.id);
        environment::add_service(&mut generated, launch, &shared, container);
        let (mut rendered, mut message) =
            task::render(&shared, &pinned(container, &launch.version.images), &name, generated);
        // Monitoring agents find a Docker container's task by this label of Marathon.
        if let Some(docker) = rendered.container.as_mut().and_then(|it| it.docker.as_mut()) {
            let value = format!("MESOS_TASK_ID={}", own.id);
            docker.parameters.push(v1::Parameter { key: "label".into(), value });
        }
        let owner = instance.network_of.as_deref().unwrap_or_default();
        message.network_of = template.network.joined().map(|_| owner.to_owned());
        message.checks = check_plan::plan(&shared, container, host);
        let has_data = instance.index.is_some() || shared.spec.is_exclusive;
        message.slot = (has_data && message.workload.is_some()).then_some(shared.slot);
        message.is_gated = instance.is_gated;
        message.generations.clone_from(launch.generations);
        let lease = || task_lease::name(launch.service.as_str(), instance.index);
        message.lease = shared.spec.lifecycle.failover.map(|_| lease());
        message.revision = container.image.is_some().then_some(launch.version.changed_at.0);
        message.replica = instance.replica.map(|replica| {
            let definition = (launch.service, shared.spec);
            Box::new(replica_launch(cluster, definition, instance.agent, &replica))
        });
        message.attach(message::form(&shared), &mut rendered, executor.as_mut());
        v1::TaskInfo {
            task_id: (*own.id).into(),
            agent_id: cluster.agent_text(instance.agent).into(),
            resources: write(resources),
            discovery: Some(discovery(&shared, index, name.clone())),
            ..rendered
        }
    });
    let tasks = tasks.collect();
    let Some(executor) = executor else { return single(tasks) };
    let task_group = v1::TaskGroupInfo { tasks };
    offer::Operation {
        r#type: Some(offer::operation::Type::LaunchGroup as i32),
        launch_group: Some(offer::operation::LaunchGroup { executor, task_group }),
        ..offer::Operation::default()
    }
}

fn shared_by_tasks<'a>(cluster: &'a State, launch: &Launch<'a>) -> Shared<'a> {
    let (spec, instance) = (&*launch.version.spec, launch.instance);
    let has_name = spec.template.network.cluster().is_some_and(|own| own.joins.is_none());
    Shared {
        template: &spec.template,
        spec,
        is_typed: spec.definition.is_empty(),
        prefix: launch.service.segments().next(),
        namespace_created: launch.namespace_created,
        author: launch.author,
        substitute_user: launch.substitute_user,
        ports: bind(&spec.template, &instance.ports),
        workload: launch.service.to_string(),
        agent: cluster.agents.get(&instance.agent).map(AsRef::as_ref),
        group_volumes: launch.group_volumes,
        slot: instance.slot(),
        hostname: host_name(launch.service, spec, instance).filter(|_| has_name),
    }
}

/// Builds the operation that launches a job's task. `write` converts resources to their wire form.
pub fn attempt(
    cluster: &State,
    launch: &JobLaunch<'_>,
    write: impl Fn(&Resources) -> Vec<v1::Resource>,
) -> offer::Operation {
    let (template, attempt) = (&*launch.spec().task.template, launch.attempt);
    let shared = Shared {
        template,
        spec: &launch.spec().task,
        is_typed: launch.spec().definition.is_empty(),
        prefix: launch.job.name.split('.').next(),
        namespace_created: launch.namespace_created,
        author: launch.job.author_of(launch.run).map(|author| &**author),
        substitute_user: launch.substitute_user,
        ports: Vec::new(),
        workload: format!("job:{}", launch.job.name),
        agent: cluster.agents.get(&attempt.agent).map(AsRef::as_ref),
        group_volumes: launch.group_volumes,
        slot: 1,
        hostname: None,
    };
    let tasks = template.containers.iter().map(|container| {
        let mut generated = environment::common(hostname(cluster, attempt.agent), &attempt.task);
        environment::add_job(&mut generated, launch, container);
        environment::add_peers(&mut generated, cluster, launch);
        let container = pinned(container, &launch.run.images);
        let container = with_arguments(&container, launch.run.arguments.as_deref());
        let name = format!("ChronosTask:{}", launch.job.name);
        let (mut rendered, mut message) = task::render(&shared, &container, &name, generated);
        // A token must not outlast the index that it was issued for.
        (message.is_job, message.may_be_slot) = (true, launch.may_be_slot && !container.identity);
        message.generations.clone_from(launch.generations);
        message.is_preemptible = launch.spec().policy.is_preemptible;
        message.starts_in_sandbox = shared.is_typed
            && container.is_docker()
            && matches!(container.command, Command::Shell(_));
        let values = launch.spec().policy.values.as_deref();
        let volume = container.mounts.iter().position(|mount| Some(mount.path.as_str()) == values);
        message.value = volume.map(|volume| (volume, attempt.index));
        message.attach(message::form(&shared), &mut rendered, None);
        v1::TaskInfo {
            task_id: (*attempt.task).into(),
            agent_id: cluster.agent_text(attempt.agent).into(),
            resources: write(launch.resources),
            ..rendered
        }
    });
    single(tasks.collect())
}

/// Fails if the agent would ignore a part of the job's definition.
pub fn check_attempt(cluster: &State, launch: &JobLaunch<'_>) -> Result<(), String> {
    let agent = cluster.agents.get(&launch.attempt.agent);
    let is_typed =
        agent.is_some_and(|agent| agent.description.capabilities.has(task_launch::CAPABILITY));
    if launch.spec().policy.values.is_some() && !is_typed {
        return Err("An Apache Mesos agent does not support a job's values".into());
    }
    Ok(())
}

fn single(task_infos: Vec<v1::TaskInfo>) -> offer::Operation {
    offer::Operation {
        r#type: Some(offer::operation::Type::Launch as i32),
        launch: Some(offer::operation::Launch { task_infos }),
        ..offer::Operation::default()
    }
}

fn hostname(cluster: &State, agent: AgentId) -> &str {
    cluster.agents.get(&agent).map_or("", |agent| &agent.description.hostname)
}

/// Adds the digest of a version or run to the name of the image.
pub(crate) fn pinned<'a>(container: &'a Container, images: &Images) -> Cow<'a, Container> {
    let digest = container.image.as_ref().and_then(|it| images.digest(&it.name));
    let mut container = Cow::Borrowed(container);
    if let Some(digest) = digest
        && let Some(image) = &mut container.to_mut().image
    {
        image.name = format!("{}@{digest}", image.name);
    }
    container
}

/// Appends the arguments of a manual run, or else the default ones, to the command.
fn with_arguments<'a>(container: &'a Container, appended: Option<&str>) -> Cow<'a, Container> {
    let Some(appended) = appended.or(container.default_arguments.as_deref()) else {
        return Cow::Borrowed(container);
    };
    let mut container = container.clone();
    match &mut container.command {
        Command::Shell(text) => *text = format!("{} {appended}", text.trim_end()),
        Command::Exec { arguments, .. } | Command::Entrypoint(arguments) => {
            arguments.extend(appended.split_whitespace().map(str::to_owned));
        }
    }
    Cow::Owned(container)
}

fn discovery(shared: &Shared<'_>, task: usize, name: String) -> v1::DiscoveryInfo {
    let is_routed = shared.template.network.is_routed();
    let ports = shared.ports.iter().filter(|it| it.task == task).flat_map(|port| {
        let number = if is_routed { port.container } else { port.outer() };
        port.declared.protocols.iter().map(move |protocol| v1::Port {
            number: number.into(),
            name: port.declared.name.clone(),
            protocol: Some(protocol.clone()),
            labels: labels(&port.declared.labels),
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
