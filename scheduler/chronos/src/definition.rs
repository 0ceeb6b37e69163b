//! Translates the document of a job to the typed definition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use scheduler_admission::definition::{JobDefinition, Missed, Overlap};
use scheduler_admission::json::Fields;
use scheduler_admission::schema::normalize;
use scheduler_admission::{Context, Reader, Source};
use scheduler_core::jobs::{Calendar, java_zone, parse_duration_ms};
use scheduler_core::model::{Job, JobName, JobSpec, Recurrence, Timetable, Trigger};
use scheduler_core::template::{CLUSTER_NETWORK, Placement, Rule, Seconds, Template};
use serde_json::{Value, json};

use crate::schema::JOB;
use crate::template::template;

/// The starts of typed fields, and their names in a job.
const FIELDS: &[(&str, &str)] = &[
    ("template/containers(0)/artifacts", "fetch"),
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
    ("gang", "mesolith/gang"),
    ("endWithLeader", "mesolith/endWithLeader"),
    ("parameters", "mesolith/parameters"),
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
    if given["container"].as_object().is_some_and(serde_json::Map::is_empty) {
        given.extract("container");
    }
    let lacks_network = |it: &&mut Value| {
        it.is_object()
            && ["network", "networkName", "networkInfos"]
                .into_iter()
                .all(|field| it[field].is_null())
    };
    if reader.context.requires_network()
        && let Some(container) = given.get_mut("container").filter(lacks_network)
    {
        container.set("network", "USER");
        container.set("networkName", CLUSTER_NETWORK);
    }
    let mut job = normalize(JOB, &given, path, &mut reader.report);
    if reader.report.errors.len() > errors {
        return None;
    }
    complete(&mut job);
    require_nulls(&given, &mut job);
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
    let (uris, mut fetch) = (job.extract("uris"), job["fetch"].items().to_vec());
    // A listing repeats the URIs of `fetch`.
    let others =
        uris.items().iter().filter(|uri| job["fetch"].items().iter().all(|it| it["uri"] != **uri));
    fetch.extend(
        others.map(|uri| json!({"uri": uri, "extract": true, "executable": false, "cache": false})),
    );
    for artifact in &mut fetch {
        let file = artifact.extract("output_file");
        if !file.text().is_empty() {
            artifact.set("destPath", file);
        }
    }
    job.set("fetch", fetch);
    if let Some(container) =
        job.get_mut("container").filter(|it| it["networkInfos"].items().is_empty())
    {
        container.extract("networkInfos");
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
    let remaining = remaining.map_or_default(|it| it.to_string());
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
    if let Some(Err(cause)) =
        job["scheduleTimeZone"].as_str().map(|it| Calendar::check_zone(&java_zone(it)))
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
    constraints.extend(presence(&constraints));
    for (index, volume) in job["container"]["volumes"].items().iter().enumerate() {
        if volume["hostPath"].is_null() == volume["external"].is_null() {
            error(
                &format!("container/volumes({index})"),
                "must have either hostPath or external".into(),
            );
        }
    }
    let priority =
        extensions["priority"].as_i64().unwrap_or(job["highPriority"].flag().into()) as i32;
    let role = extensions["role"].as_str().map(Into::into);
    let count = |field: &str| extensions[field].as_u64().map(|it| it as u32);
    let overlap: Option<Overlap> = serde_json::from_value(extensions["overlap"].clone()).ok();
    let missed: Option<Missed> = serde_json::from_value(extensions["missed"].clone()).ok();
    let codes = extensions["noRetryExitCodes"].items().iter();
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
        values: None,
        parameters: parameters(extensions),
        concurrent_runs: count("concurrentRuns"),
        gang: extensions["gang"].flag(),
        end_with_leader: extensions["endWithLeader"].flag(),
        preemptible: extensions["preemptible"].flag(),
        max_failures: count("maxFailures"),
        no_retry_exit_codes: codes.map(|it| it.number() as u8).collect(),
    }
}

/// Keeps the parameters whose default is null, which a normalized document cannot have.
fn require_nulls(given: &Value, job: &mut Value) {
    let nulls = given["mesolith"]["parameters"].entries().filter(|(_, it)| it.is_null());
    let mut required: BTreeSet<String> = nulls.map(|(name, _)| name.clone()).collect();
    if !required.is_empty() {
        required.extend(job["mesolith"]["requiredParameters"].texts());
        job["mesolith"].set("requiredParameters", Vec::from_iter(required));
    }
}

fn parameters(extensions: &Value) -> BTreeMap<String, Option<String>> {
    let optional = extensions["parameters"].entries().map(|(name, it)| (name.clone(), it.owned()));
    let required = extensions["requiredParameters"].texts().into_iter().map(|it| (it, None));
    required.chain(optional).collect()
}

/// Requires the attributes of `UNLIKE`. In Chronos, unlike in Marathon, an agent without one does not satisfy it.
fn presence(constraints: &[Rule]) -> Vec<Rule> {
    let is_unlike =
        |it: &&Rule| it.operator.eq_ignore_ascii_case("UNLIKE") && it.field != "hostname";
    let fields: BTreeSet<&String> =
        constraints.iter().filter(is_unlike).map(|it| &it.field).collect();
    let rule = |field: &String| Rule {
        field: field.clone(),
        operator: "LIKE".into(),
        value: Some(".*".into()),
    };
    fields.into_iter().map(rule).filter(|it| !constraints.contains(it)).collect()
}
