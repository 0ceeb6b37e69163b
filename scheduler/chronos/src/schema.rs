//! The fields of a job in Chronos 2 and 3, and Mesolith's additions.

use scheduler_admission::schema::Absent::{Optional, Or, Required};
use scheduler_admission::schema::Rule::{
    Flag, Integer, List, Map, Number, Object, OneOf, ReadOnly, Scalar, Text, Unsupported,
};
use scheduler_admission::schema::{Field, Rule};
use serde_json::Value;

/// The maximum number of indexes in a run.
const COUNT_MAX: i64 = 1_000_000;
/// At most one year.
const SECONDS: Rule = Number(0.0, 31_536_000.0);
const AMOUNT: Rule = Number(0.0, 1e12);

pub(crate) const JOB: Rule = Object(&[
    Field("name", Scalar, Required),
    Field("command", Scalar, Or("\"\"")),
    Field("shell", Flag, Or("true")),
    Field("arguments", List(&Scalar), Or("[]")),
    Field("schedule", Text, Optional),
    Field("scheduleTimeZone", Text, Optional),
    Field("epsilon", Text, Optional),
    Field("parents", List(&Scalar), Optional),
    Field("description", Text, Or("\"\"")),
    Field("owner", Text, Or("\"\"")),
    Field("ownerName", Text, Or("\"\"")),
    Field("runAsUser", Text, Optional),
    Field("cpus", AMOUNT, Or("0.1")),
    Field("mem", AMOUNT, Or("128")),
    Field("disk", AMOUNT, Or("256")),
    Field("retries", Integer(0, 1000), Or("2")),
    Field("maxCompletionTime", SECONDS, Optional),
    Field("disabled", Flag, Or("false")),
    Field("concurrent", Flag, Or("false")),
    Field("softError", Flag, Or("false")),
    Field("highPriority", Flag, Or("false")),
    Field(
        "environmentVariables",
        List(&Object(&[Field("name", Text, Required), Field("value", Scalar, Required)])),
        Or("[]"),
    ),
    Field("uris", List(&Text), Optional),
    Field("fetch", List(&ARTIFACT), Or("[]")),
    Field("constraints", List(&List(&Scalar)), Or("[]")),
    Field("container", CONTAINER, Optional),
    Field("mesolith", EXTENSIONS, Or("{}")),
    Field("executor", Unsupported("jobs run without a custom executor"), Optional),
    Field("executorFlags", Unsupported("jobs run without a custom executor"), Optional),
    Field("taskInfoData", Unsupported("jobs run without a custom executor"), Optional),
    Field("async", Unsupported("a run ends when its command exits"), Optional),
    Field("dataProcessingJobType", ReadOnly, Optional),
    Field("successCount", ReadOnly, Optional),
    Field("errorCount", ReadOnly, Optional),
    Field("errorsSinceLastSuccess", ReadOnly, Optional),
    Field("lastSuccess", ReadOnly, Optional),
    Field("lastError", ReadOnly, Optional),
]);

const ARTIFACT: Rule = Object(&[
    Field("uri", Text, Required),
    Field("extract", Flag, Or("false")),
    Field("executable", Flag, Or("false")),
    Field("cache", Flag, Or("false")),
    Field("destPath", Text, Optional),
]);

const CONTAINER: Rule = Object(&[
    Field("type", OneOf(&["DOCKER", "MESOS"]), Or("\"DOCKER\"")),
    Field("image", Text, Required),
    Field("network", OneOf(&["HOST", "BRIDGE", "USER"]), Or("\"HOST\"")),
    Field("networkName", Text, Optional),
    Field("networkInfos", Unsupported("use network USER and networkName"), Optional),
    Field("forcePullImage", Flag, Or("false")),
    Field(
        "parameters",
        List(&Object(&[Field("key", Text, Required), Field("value", Scalar, Required)])),
        Or("[]"),
    ),
    Field("volumes", List(&VOLUME), Or("[]")),
]);

const VOLUME: Rule = Object(&[
    Field("containerPath", Text, Required),
    Field("hostPath", Text, Required),
    Field("mode", OneOf(&["RW", "RO"]), Or("\"RW\"")),
    Field("external", Unsupported("use a hostPath"), Optional),
]);

const EXTENSIONS: Rule = Object(&[
    Field("role", Text, Optional),
    Field("priority", Integer(-1_000_000, 1_000_000), Optional),
    Field("gpus", Integer(0, 1024), Optional),
    Field("count", Integer(1, COUNT_MAX), Optional),
    Field("parallelism", Integer(1, COUNT_MAX), Optional),
    Field("overlap", OneOf(&["skip", "queue", "replace", "allow"]), Optional),
    Field("missed", OneOf(&["skip", "latest", "all"]), Optional),
    Field("retryDelaySeconds", SECONDS, Optional),
    Field("retryFactor", Number(1.0, 1000.0), Optional),
    Field("unreachableSeconds", SECONDS, Optional),
    Field("killGracePeriodSeconds", Integer(0, 31_536_000), Optional),
    Field("secrets", Map(&Text), Optional),
]);

/// Converts the strings that stand for numbers and booleans, as Chronos does.
pub(crate) fn coerce(rule: Rule, value: &mut Value) {
    match (rule, &mut *value) {
        (Flag | Number(..) | Integer(..) | Unsupported(_), Value::String(text)) => {
            if let Ok(parsed @ (Value::Bool(_) | Value::Number(_))) =
                serde_json::from_str(&text.to_ascii_lowercase())
            {
                *value = parsed;
            }
        }
        (List(rule), Value::Array(items)) => items.iter_mut().for_each(|it| coerce(*rule, it)),
        (Object(fields), Value::Object(given)) => {
            for Field(name, rule, _) in fields {
                given.get_mut(*name).into_iter().for_each(|it| coerce(*rule, it));
            }
        }
        _ => {}
    }
}
