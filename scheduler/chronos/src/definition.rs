//! Turns the document of a job into the scheduler's definition.

use std::sync::Arc;

use marathon::json::Fields;
use marathon::schema::normalize;
use marathon::{Context, Report};
use scheduler_core::jobs::{Calendar, parse_duration_ms, parse_interval};
use scheduler_core::model::{
    Job, JobName, JobSpec, Missed, Overlap, Recurrence, RetryPolicy, Schedule, Spec, Trigger,
};
use serde_json::{Value, json};

use crate::schema::{JOB, coerce};

/// Task ids contain the name, and they are file names on the agent.
const NAME_BYTES_MAX: usize = 128;
const DEFINITION_BYTES_MAX: usize = 128 << 10;
const SCHEDULE_BYTES_MAX: usize = 1024;
const LATENESS_MS: u64 = 60_000;
const UNREACHABLE_MS: u64 = 15 * 60_000;

/// The fields of a job that the errors of its app refer to.
const APP_FIELDS: [(&str, &str); 9] = [
    ("/cmd", "/command"),
    ("/env", "/environmentVariables"),
    ("/user", "/runAsUser"),
    ("/role", "/mesolith/role"),
    ("/gpus", "/mesolith/gpus"),
    ("/secrets", "/mesolith/secrets"),
    ("/container/docker", "/container"),
    ("/networks(0)/name", "/container/networkName"),
    ("/networks", "/container/network"),
];

/// Parses the stored document of a job.
pub(crate) fn document(spec: &JobSpec) -> Value {
    serde_json::from_slice(&spec.definition).unwrap_or_default()
}

/// Reads one document. Errors are reported below `path`.
pub(crate) fn read(
    context: Context<'_>,
    given: &Value,
    path: &str,
    report: &mut Report,
) -> Option<(JobName, Arc<JobSpec>)> {
    let (errors, mut given) = (report.errors.len(), given.clone());
    coerce(JOB, &mut given);
    let mut job = normalize(JOB, &given, path, report);
    if report.errors.len() > errors {
        return None;
    }
    complete(&mut job);
    let mut error = |(field, cause): (&str, String)| report.error(format!("{path}/{field}"), cause);
    let name: JobName = job["name"].text().into();
    check(&job).unwrap_or_else(&mut error);
    let trigger = trigger(context, &mut job).map_err(&mut error);
    let lateness_ms = job["epsilon"].as_str().map_or(Ok(LATENESS_MS), parse_duration_ms);
    let lateness_ms = lateness_ms.map_err(|cause| error(("epsilon", cause)));
    let task = task(context, &job, path, report);
    let (extensions, flag) = (&job["mesolith"], |field: &str| job[field].flag());
    let duration = |field: &str| extensions.get(field).map(Fields::milliseconds);
    let count = extensions["count"].as_u64().unwrap_or(1) as u32;
    let missed = missed(&job);
    let spec = JobSpec {
        task: task?,
        trigger: trigger.ok()?,
        is_suspended: flag("disabled"),
        count,
        parallelism: extensions["parallelism"].as_u64().map_or(count, |it| it as u32),
        retry: RetryPolicy {
            retries: job["retries"].number() as u32,
            delay_ms: duration("retryDelaySeconds"),
            factor_permille: duration("retryFactor").map_or(1000, |it| it as u32),
        },
        time_limit_ms: Some(job["maxCompletionTime"].milliseconds()).filter(|it| *it > 0),
        unreachable_ms: duration("unreachableSeconds").unwrap_or(UNREACHABLE_MS),
        overlap: overlap(&job, missed),
        missed,
        // The leader handles a slot some milliseconds after its time.
        lateness_ms: lateness_ms.ok()?.max(1000),
        is_soft_error: flag("softError"),
        definition: job.to_string().into(),
    };
    (report.errors.len() == errors).then(|| (name, Arc::new(spec)))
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

fn check(job: &Value) -> Result<(), (&'static str, String)> {
    let name = job["name"].text();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || " _.#-".contains(c);
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    if !starts_well
        || name.ends_with(' ')
        || name.len() > NAME_BYTES_MAX
        || !name.chars().all(is_allowed)
    {
        let cause = format!(
            "must be up to {NAME_BYTES_MAX} letters, digits, spaces and _.#-, and start with a letter, a digit or _"
        );
        Err(("name", cause))
    } else if job["command"].text().trim().is_empty() && job["container"].is_null() {
        Err(("command", "is required without a container".into()))
    } else if job.to_string().len() > DEFINITION_BYTES_MAX {
        Err(("", format!("must be at most {DEFINITION_BYTES_MAX} bytes")))
    } else {
        Ok(())
    }
}

fn trigger(context: Context<'_>, job: &mut Value) -> Result<Trigger, (&'static str, String)> {
    let zone = job["scheduleTimeZone"].as_str();
    zone.map_or(Ok(()), Calendar::check_zone).map_err(|cause| ("scheduleTimeZone", cause))?;
    let text = match (job["schedule"].as_str(), job["parents"].items()) {
        (None, []) => return Ok(Trigger::Manual),
        (None, parents) => {
            return Ok(Trigger::After(parents.iter().map(|it| it.text().into()).collect()));
        }
        (Some(text), []) if text.len() <= SCHEDULE_BYTES_MAX => text.trim(),
        (Some(_), []) => {
            return Err(("schedule", format!("must be at most {SCHEDULE_BYTES_MAX} bytes")));
        }
        (Some(_), _) => return Err(("parents", "a job has either a schedule or parents".into())),
    };
    // An update with the same schedule, as it was given or as it is listed, must not start the series again.
    if let Some(earlier) = context.state.job(job["name"].text()) {
        let mut stored = document(&earlier.spec);
        let is_same = stored["schedule"] == job["schedule"]
            || listed_schedule(earlier).as_deref() == Some(text);
        if is_same && stored["scheduleTimeZone"] == job["scheduleTimeZone"] {
            job.set("schedule", stored.extract("schedule"));
            return Ok(earlier.spec.trigger.clone());
        }
    }
    let schedule = if text.starts_with('R') {
        parse_interval(text, zone, context.view.now)
    } else {
        Ok(Schedule { zone: zone.unwrap_or("UTC").into(), rule: Recurrence::Cron(text.into()) })
    };
    let checked = schedule.and_then(|it| Calendar::new(&it).map(|_| it));
    checked.map(Trigger::Schedule).map_err(|cause| ("schedule", cause))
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

fn missed(job: &Value) -> Missed {
    match job["mesolith"]["missed"].as_str() {
        Some("all") => Missed::All,
        Some("skip") => Missed::Skip,
        // Only Chronos 2 has `epsilon`, and it skips late runs.
        None if job["epsilon"].is_string() => Missed::Skip,
        _ => Missed::Latest,
    }
}

fn overlap(job: &Value, missed: Missed) -> Overlap {
    match job["mesolith"]["overlap"].as_str() {
        Some("allow") => Overlap::Allow,
        Some("queue") => Overlap::Queue,
        Some("replace") => Overlap::Replace,
        None if job["concurrent"].flag() => Overlap::Allow,
        None if missed == Missed::All => Overlap::Queue,
        _ => Overlap::Skip,
    }
}

fn task(context: Context<'_>, job: &Value, path: &str, report: &mut Report) -> Option<Arc<Spec>> {
    let (spec, own) = marathon::read_app(
        context.state,
        context.view.settings,
        &context.options.default_role,
        &app(job),
    );
    for error in own.errors {
        let renamed = APP_FIELDS
            .iter()
            .find_map(|(from, to)| Some(format!("{to}{}", error.path.strip_prefix(from)?)));
        report.error(format!("{path}{}", renamed.unwrap_or(error.path)), error.message);
    }
    spec
}

/// Describes a job's task as an app. Its command is only validated; [`crate::task`] renders the real one.
fn app(job: &Value) -> Value {
    let (extensions, container) = (&job["mesolith"], &job["container"]);
    let variables = job["environmentVariables"]
        .items()
        .iter()
        .map(|it| (it["name"].text().to_owned(), it["value"].clone()));
    let secrets = || extensions["secrets"].entries();
    let references = secrets().map(|(name, _)| (name.clone(), json!({"secret": name})));
    let constraint = |parts: &Value| {
        let is_equals =
            |index: usize, it: &Value| index == 1 && it.text().eq_ignore_ascii_case("EQUALS");
        let parts = parts.items().iter().enumerate();
        parts
            .map(|(index, it)| if is_equals(index, it) { "IS".into() } else { it.clone() })
            .collect::<Value>()
    };
    let mut app = json!({
        "id": "job", "cmd": "true", "portDefinitions": [], "user": job["runAsUser"], "role": extensions["role"],
        "cpus": job["cpus"], "mem": job["mem"], "disk": job["disk"], "gpus": extensions["gpus"], "fetch": job["fetch"],
        "env": variables.chain(references).collect::<Value>(),
        "secrets": secrets().map(|(name, source)| (name.clone(), json!({"source": source}))).collect::<Value>(),
        "constraints": job["constraints"].items().iter().map(constraint).collect::<Value>(),
        "taskKillGracePeriodSeconds": extensions["killGracePeriodSeconds"],
        "mesolith": {"priority": extensions["priority"].as_i64().unwrap_or(job["highPriority"].flag().into())},
    });
    if container.is_object() {
        let docker =
            ["image", "forcePullImage", "parameters"].map(|it| (it, container[it].clone()));
        app["container"] = json!({"type": container["type"], "docker": Value::from_iter(docker), "volumes": container["volumes"]});
        let network = match container["network"].text() {
            "BRIDGE" => json!({"mode": "container/bridge"}),
            "USER" => json!({"mode": "container", "name": container["networkName"]}),
            _ => return app,
        };
        app["networks"] = json!([network]);
        app["container"]["portMappings"] = json!([]);
        app.extract("portDefinitions");
    }
    app
}
