//! The task or task group that `execute` launches.

use std::collections::BTreeMap;

use mesolith_framework::take;
use protocol::resource;
use protocol::v1::offer::{Operation, operation};
use protocol::v1::{
    ExecutorInfo, FrameworkInfo, Offer, Resource, TaskGroupInfo, TaskInfo, executor_info,
};
use serde_json::{Value, json};

use super::{container, input};

/// The id of a task group's executor.
pub(super) const EXECUTOR_ID: &str = "default-executor";

/// Tasks whose resources and agent are not chosen yet.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(super) tasks: Vec<TaskInfo>,
    /// Set for a task group.
    pub(super) executor: Option<ExecutorInfo>,
}

impl Job {
    /// Parses `--task`.
    pub(super) fn parse_task(text: &str) -> Result<Box<Self>, String> {
        Ok(Box::new(Self { tasks: vec![task(input::value(text)?)?], executor: None }))
    }

    /// Parses `--task-group`.
    pub(super) fn parse_group(text: &str) -> Result<Box<Self>, String> {
        let group = input::value(text)?;
        let tasks = group["tasks"].as_array().filter(|tasks| !tasks.is_empty());
        let tasks = tasks.ok_or("expected an object with a non-empty array 'tasks'")?;
        let executor = ExecutorInfo {
            r#type: Some(executor_info::Type::Default.into()),
            executor_id: EXECUTOR_ID.into(),
            resources: [("cpus", 0.1), ("mem", 32.0), ("disk", 32.0)]
                .map(|(name, amount)| Resource::scalar(name, amount))
                .into(),
            ..ExecutorInfo::default()
        };
        let tasks = tasks.iter().cloned().map(task).collect::<Result<_, _>>()?;
        Ok(Box::new(Self { tasks, executor: Some(executor) }))
    }

    /// Returns the resources of all tasks and executors.
    pub(super) fn resources(&self) -> impl Iterator<Item = &Resource> {
        let executors = self.tasks.iter().flat_map(|task| &task.executor).chain(&self.executor);
        self.tasks.iter().flat_map(|it| &it.resources).chain(executors.flat_map(|it| &it.resources))
    }

    /// Formats the sum of the scalars, such as `cpus:1;mem:128`.
    pub(super) fn quantities(&self) -> String {
        let mut sums = BTreeMap::<_, f64>::new();
        for resource in self.resources() {
            *sums.entry(&resource.name).or_default() += resource.scalar.map_or(0.0, |it| it.value);
        }
        let sums = sums.into_iter().filter(|(_, sum)| *sum > 0.0);
        let parts = sums.map(|(name, sum)| format!("{name}:{}", (sum * 1000.0).round() / 1000.0));
        parts.collect::<Vec<_>>().join(";")
    }

    /// Builds the launch on an offer, or names a resource that the offer lacks.
    pub(super) fn place(
        &self,
        offer: &Offer,
        framework: &FrameworkInfo,
    ) -> Result<Operation, String> {
        let Self { mut tasks, mut executor } = self.clone();
        let mut pool = offer.resources.clone();
        for task in &mut tasks {
            task.agent_id = offer.agent_id.clone();
            task.resources = take(&mut pool, &task.resources)?;
        }
        for executor in tasks.iter_mut().flat_map(|task| &mut task.executor).chain(&mut executor) {
            executor.framework_id.clone_from(&framework.id);
            executor.resources = take(&mut pool, &executor.resources)?;
        }
        let mut launch = Operation::default();
        if let Some(executor) = executor {
            launch.set_type(operation::Type::LaunchGroup);
            launch.launch_group =
                Some(operation::LaunchGroup { executor, task_group: TaskGroupInfo { tasks } });
        } else {
            launch.set_type(operation::Type::Launch);
            launch.launch = Some(operation::Launch { task_infos: tasks });
        }
        Ok(launch)
    }
}

/// Converts a `TaskInfo`, whose name and ids are optional here.
fn task(mut input_json: Value) -> Result<TaskInfo, String> {
    let fields = input_json.as_object_mut().ok_or("expected a JSON object")?;
    fields.remove("slave_id");
    fields.insert("agent_id".into(), json!({"value": ""}));
    fields.entry("name").or_insert_with(|| "execute".into());
    fields
        .entry("task_id")
        .or_insert_with(|| json!({"value": format!("execute-{}", uuid::Uuid::new_v4())}));
    let mut task: TaskInfo = input::convert(&input_json)?;
    task.container.iter().try_for_each(container::validate)?;
    let of_executor = task.executor.iter_mut().flat_map(|it| &mut it.resources);
    task.resources.iter_mut().chain(of_executor).for_each(resource::upgrade);
    Ok(task)
}
