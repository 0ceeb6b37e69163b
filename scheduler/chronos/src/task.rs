//! Renders the LAUNCH of a job's task, with Chronos's names and environment.

use marathon::json::{Fields, timestamp};
use protocol::v1::environment::Variable;
use protocol::v1::{self, offer};
use scheduler_core::model::{Instance, InstanceTask, Path, Scale, Uuid, Version};
use scheduler_core::{JobLaunch, Launch};
use serde_json::Value;
use statemachine::resources::Resources;
use statemachine::{State, Time};

use crate::definition::document;

/// Builds the operation that launches an attempt. `write` converts resources to their wire form.
pub fn operation(
    cluster: &State,
    launch: &JobLaunch<'_>,
    write: impl Fn(&Resources) -> Vec<v1::Resource>,
) -> offer::Operation {
    let (job, attempt, at) = (launch.job, launch.attempt, launch.job.defined_at);
    let version = Version {
        at,
        spec: job.spec.task.clone(),
        scale: Scale::Count(1),
        changed_at: at,
        scaled_at: at,
        restarted_at: at,
    };
    let instance = Instance {
        id: Uuid::new(0, Time(0)),
        incarnation: 1,
        version: at,
        agent: attempt.agent,
        launched_at: attempt.launched_at,
        tasks: vec![InstanceTask { id: attempt.task.clone(), health: None, ended: None }],
        ports: Vec::new(),
        ready_at: None,
        stopping: None,
        reservation: None,
    };
    let as_app = Launch {
        framework: launch.framework,
        service: &Path::root(),
        version: &version,
        instance: &instance,
        tasks: std::slice::from_ref(launch.resources),
        executor: None,
    };
    let (mut operation, document) =
        (marathon::task::operation(cluster, &as_app, write), document(&job.spec));
    for task in operation.launch.iter_mut().flat_map(|it| &mut it.task_infos) {
        (task.name, task.discovery) = (format!("ChronosTask:{}", job.name), None);
        let command = task.command.get_or_insert_default();
        set_invocation(command, &document, launch.run.arguments.as_deref());
        let variables = &mut command.environment.get_or_insert_default().variables;
        let is_given = |name: &str| {
            document["environmentVariables"].items().iter().any(|it| it["name"] == name)
        };
        variables.retain(|it| {
            !it.name.starts_with("MARATHON_APP_") || it.secret.is_some() || is_given(&it.name)
        });
        for (name, value) in generated(launch, &document) {
            if variables.iter().all(|it| it.name != name) {
                variables.push(Variable {
                    name: name.into(),
                    value: Some(value),
                    ..Variable::default()
                });
            }
        }
    }
    operation
}

/// As in Chronos, `arguments` apply only without a shell, and those of a manual run are appended to the command.
fn set_invocation(command: &mut v1::CommandInfo, job: &Value, appended: Option<&str>) {
    let text = Some(job["command"].text()).filter(|it| !it.trim().is_empty());
    let shell_text = text.filter(|_| job["shell"].flag());
    command.shell = Some(shell_text.is_some());
    if let Some(text) = shell_text {
        command.value = Some(
            appended.map_or_else(|| text.to_owned(), |it| format!("{} {it}", text.trim_end())),
        );
        return;
    }
    command.value = text.map(str::to_owned);
    let given = job["arguments"].items().iter().map(Fields::text);
    // Outside Docker, the first argument is the program's own name.
    let program = text
        .filter(|_| job["arguments"].items().is_empty() && job["container"]["type"] != "DOCKER");
    let all =
        program.into_iter().chain(given).chain(appended.unwrap_or_default().split_whitespace());
    command.arguments = all.map(str::to_owned).collect();
}

fn generated(launch: &JobLaunch<'_>, job: &Value) -> [(&'static str, String); 11] {
    let JobLaunch { run, attempt, .. } = launch;
    [
        ("mesos_task_id", attempt.task.to_string()),
        ("CHRONOS_JOB_NAME", launch.job.name.to_string()),
        ("CHRONOS_JOB_OWNER", job["owner"].text().to_owned()),
        ("CHRONOS_JOB_RUN_TIME", timestamp(run.due)),
        ("CHRONOS_JOB_RUN_ATTEMPT", attempt.number.to_string()),
        ("CHRONOS_RESOURCE_CPU", job["cpus"].to_string()),
        ("CHRONOS_RESOURCE_MEM", job["mem"].to_string()),
        ("CHRONOS_RESOURCE_DISK", job["disk"].to_string()),
        ("MESOLITH_JOB_RUN", run.number.to_string()),
        ("MESOLITH_JOB_INDEX", attempt.index.to_string()),
        ("MESOLITH_JOB_COUNT", run.count.to_string()),
    ]
}
