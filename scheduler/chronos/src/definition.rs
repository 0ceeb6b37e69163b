//! Translates the document of a job to the typed definition.

use std::sync::Arc;

use scheduler_admission::definition::{JobDefinition, Missed, Overlap};
use scheduler_admission::json::Fields;
use scheduler_admission::schema::normalize;
use scheduler_admission::{Context, Reader, Source};
use scheduler_core::jobs::{Calendar, parse_duration_ms};
use scheduler_core::model::{Job, JobName, JobSpec, Recurrence, Timetable, Trigger};
use scheduler_core::template::{
    Amount, Artifact, Command, Container, Image, Labels, Mount, MountSource, NamedNetwork, Network,
    Parameter, Placement, Resources, Rule, Runtime, Seconds, Template, Variable,
};
use serde_json::{Value, json};

use crate::schema::{JOB, coerce};

/// The starts of typed fields, and their names in a job.
const FIELDS: [(&str, &str); 14] = [
    ("template/containers(0)/environment", "environmentVariables"),
    ("template/containers(0)/image/name", "container/image"),
    ("template/containers(0)/image", "container"),
    ("template/containers(0)/mounts", "container/volumes"),
    ("template/containers(0)/resources/gpus", "mesolith/gpus"),
    ("template/containers(0)/resources/", ""),
    ("template/containers(0)/", ""),
    ("template/network", "container/networkName"),
    ("placement/constraints", "constraints"),
    ("placement/", "mesolith/"),
    ("schedule/timeZone", "scheduleTimeZone"),
    ("schedule/expression", "schedule"),
    ("count", "mesolith/count"),
    ("parallelism", "mesolith/parallelism"),
];

/// Reads one document. Errors are reported below `path`.
pub(crate) fn read(
    reader: &mut Reader<'_>,
    given: &Value,
    path: &str,
) -> Option<(JobName, Arc<JobSpec>)> {
    if reader.is_exhausted() {
        return None;
    }
    let (errors, mut given) = (reader.report.errors.len(), given.clone());
    coerce(JOB, &mut given);
    let mut job = normalize(JOB, &given, path, &mut reader.report);
    if reader.report.errors.len() > errors {
        return None;
    }
    complete(&mut job);
    restore_schedule(reader.context, &mut job);
    let definition =
        definition(&job, &mut |field, cause| reader.report.error(format!("{path}/{field}"), cause));
    let locate = |field: &str| {
        let renamed = FIELDS.iter().find_map(|(from, to)| Some((*to, field.strip_prefix(from)?)));
        let (start, rest) = renamed.unwrap_or(("", field));
        format!("{path}/{start}{rest}")
    };
    let source = Source { document: job.to_string().into_bytes(), locate: &locate };
    reader.job(definition, source).filter(|_| reader.report.errors.len() == errors)
}

/// Translates the document of a job that journal format 5 stored without a template.
pub fn stored_template(spec: &JobSpec) -> (Template, Option<Timetable>) {
    let job = serde_json::from_slice(&spec.definition).unwrap_or_default();
    (template(&job), timetable(&job))
}

/// Removes the empty values that Chronos's listings have, and replaces `uris`.
fn complete(job: &mut Value) {
    for field in ["schedule", "scheduleTimeZone", "epsilon", "runAsUser"] {
        if job[field].text().is_empty() {
            job.extract(field);
        }
    }
    if job["parents"].items().is_empty() {
        job.extract("parents");
    }
    // Chronos reads 0 as the default.
    for (field, default) in [("cpus", 0.1), ("mem", 128.0)] {
        if job[field].number() <= 0.0 {
            job.set(field, default);
        }
    }
    let uris = job.extract("uris");
    if job["fetch"].items().is_empty() {
        let artifact =
            |uri| json!({"uri": uri, "extract": true, "executable": false, "cache": false});
        job.set("fetch", uris.items().iter().map(artifact).collect::<Value>());
    }
    job.sort_all_objects();
}

/// Replaces a schedule as it is listed with the one that was given, so that the series does not start again.
fn restore_schedule(context: Context<'_>, job: &mut Value) {
    let Some(earlier) = context.state.job(job["name"].text()) else { return };
    if let Some(Timetable { expression, time_zone }) = &earlier.spec.timetable
        && listed_schedule(earlier).as_deref() == Some(job["schedule"].text().trim())
        && time_zone.as_deref() == job["scheduleTimeZone"].as_str()
    {
        job.set("schedule", expression.as_str());
    }
}

/// Returns an ISO 8601 schedule as Chronos lists it: with the next start and the remaining repetitions.
pub(crate) fn listed_schedule(job: &Job) -> Option<String> {
    let Trigger::Schedule(schedule) = &job.spec.trigger else { return None };
    let Recurrence::Interval { period, start, .. } = &schedule.rule else { return None };
    let calendar = Calendar::new(schedule).ok().filter(|_| !job.spec.is_suspended)?;
    let remaining = job.next.map_or(Some(0), |it| calendar.remaining(it));
    let remaining = remaining.map(|it| it.to_string()).unwrap_or_default();
    Some(format!("R{remaining}/{}/{period}", calendar.format(job.next.unwrap_or(*start))))
}

fn timetable(job: &Value) -> Option<Timetable> {
    Some(Timetable {
        expression: job["schedule"].owned()?,
        time_zone: job["scheduleTimeZone"].owned(),
    })
}

fn definition(job: &Value, error: &mut dyn FnMut(&str, String)) -> JobDefinition {
    let (extensions, schedule) = (&job["mesolith"], timetable(job));
    if let Some(Err(cause)) = job["scheduleTimeZone"].as_str().map(Calendar::check_zone)
        && schedule.is_none()
    {
        error("scheduleTimeZone", cause);
    }
    let epsilon = job["epsilon"].as_str().map(parse_duration_ms);
    let lateness_ms = epsilon.and_then(|it| it.map_err(|cause| error("epsilon", cause)).ok());
    let mut constraints = Vec::new();
    for (index, parts) in job["constraints"].items().iter().enumerate() {
        match Rule::of_parts(&parts.items().iter().map(Fields::text).collect::<Vec<_>>()) {
            Ok(rule) if rule.operator.eq_ignore_ascii_case("EQUALS") => {
                constraints.push(Rule { operator: "IS".into(), ..rule });
            }
            Ok(rule) => constraints.push(rule),
            Err(cause) => error(&format!("constraints({index})"), cause.into()),
        }
    }
    let priority =
        extensions["priority"].as_i64().unwrap_or(job["highPriority"].flag().into()) as i32;
    let role = extensions["role"].as_str().map(Into::into);
    let count = |field: &str| extensions[field].as_u64().map(|it| it as u32);
    let overlap: Option<Overlap> = serde_json::from_value(extensions["overlap"].clone()).ok();
    let missed: Option<Missed> = serde_json::from_value(extensions["missed"].clone()).ok();
    JobDefinition {
        name: job["name"].text().to_owned(),
        template: template(job),
        placement: Placement { role, priority, constraints, ..Placement::default() },
        schedule,
        parents: job["parents"].texts(),
        suspended: job["disabled"].flag(),
        count: count("count"),
        parallelism: count("parallelism"),
        retries: job["retries"].number() as u32,
        retry_delay: extensions["retryDelaySeconds"].as_f64().map(Seconds::of),
        retry_factor: extensions["retryFactor"].as_f64(),
        time_limit: job["maxCompletionTime"].as_f64().map(Seconds::of),
        unreachable: extensions["unreachableSeconds"].as_f64().map(Seconds::of),
        overlap: overlap.or(job["concurrent"].flag().then_some(Overlap::Allow)),
        // Only Chronos 2 has `epsilon`, and it skips late runs.
        missed: missed.or(job["epsilon"].is_string().then_some(Missed::Skip)),
        lateness_ms,
        soft_error: job["softError"].flag(),
    }
}

fn template(job: &Value) -> Template {
    let (extensions, container) = (&job["mesolith"], &job["container"]);
    let text =
        |name: &str, value: &Value| (name.to_owned(), Variable::Text(value.text().to_owned()));
    let owner = (!job["owner"].text().is_empty()).then(|| text("CHRONOS_JOB_OWNER", &job["owner"]));
    let variables =
        job["environmentVariables"].items().iter().map(|it| text(it["name"].text(), &it["value"]));
    let secret = |(name, it): (&String, &Value)| {
        (name.clone(), Variable::Secret { secret: it.text().into() })
    };
    let secrets = extensions["secrets"].entries().map(secret);
    let artifact = |it: &Value| Artifact {
        uri: it["uri"].text().to_owned(),
        extract: it["extract"].flag(),
        executable: it["executable"].flag(),
        cache: it["cache"].flag(),
        destination: it["destPath"].owned(),
    };
    let mount = |it: &Value| Mount {
        path: it["containerPath"].text().to_owned(),
        source: MountSource::Host(it["hostPath"].text().to_owned()),
        read_only: it["mode"] != "RW",
    };
    let (amount, gpus) =
        (|name: &str| Amount::of(job[name].number()), extensions["gpus"].number() as u32);
    let own = Container {
        command: command(job),
        user: job["runAsUser"].owned(),
        image: container.is_object().then(|| Box::new(image(container))),
        resources: Resources {
            cpus: amount("cpus"),
            mem: amount("mem"),
            disk: amount("disk"),
            gpus,
        },
        environment: owner.into_iter().chain(variables).chain(secrets).collect(),
        mounts: container["volumes"].items().iter().map(mount).collect(),
        artifacts: job["fetch"].items().iter().map(artifact).collect(),
        kill_grace_period: extensions["killGracePeriodSeconds"].as_f64().map(Seconds::of),
        ..Container::default()
    };
    let (name, labels) = (container["networkName"].text().to_owned(), Labels::new());
    let network = match container["network"].text() {
        "BRIDGE" => Network::Bridge { labels },
        "USER" => Network::Named(vec![NamedNetwork { name, labels }]),
        _ => Network::Host,
    };
    Template { containers: vec![own], network, ..Template::default() }
}

fn image(container: &Value) -> Image {
    let parameter =
        |it: &Value| Parameter { key: it["key"].text().into(), value: it["value"].text().into() };
    Image {
        name: container["image"].text().to_owned(),
        runtime: if container["type"] == "DOCKER" { Runtime::Docker } else { Runtime::Mesos },
        force_pull: container["forcePullImage"].flag(),
        parameters: container["parameters"].items().iter().map(parameter).collect(),
        ..Image::default()
    }
}

/// `arguments` apply only without a shell.
fn command(job: &Value) -> Command {
    let (program, mut arguments) = (job["command"].text().to_owned(), job["arguments"].texts());
    if program.trim().is_empty() {
        return Command::Entrypoint(arguments);
    }
    if job["shell"].flag() {
        return Command::Shell(program);
    }
    // Outside Docker, the first argument is the program's own name.
    let has_name = !arguments.is_empty() && job["container"]["type"] != "DOCKER";
    let argv0 = has_name.then(|| arguments.remove(0)).filter(|it| *it != program);
    Command::Exec { program, arguments, argv0 }
}
