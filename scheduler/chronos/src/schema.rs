//! The fields of a job in Chronos 2 and 3, and Mesolith's additions.

use scheduler_admission::schema::Absent::{Optional, Or, Required};
use scheduler_admission::schema::Rule::{
    Flag, Integer, List, Map, Number, Object, OneOf, ReadOnly, Text, Unsupported,
};
use scheduler_admission::schema::{Field, Rule};

/// The maximum number of indexes in a run.
const COUNT_MAX: i64 = 1_000_000;
/// At most one year.
const SECONDS: Rule = Number(0.0, 31_536_000.0);
const AMOUNT: Rule = Number(0.0, 1e12);

pub(crate) const JOB: Rule = Object(&[
    Field("name", Text, Required),
    Field("command", Text, Or("\"\"")),
    Field("shell", Flag, Or("true")),
    Field("arguments", List(&Text), Or("[]")),
    Field("schedule", Text, Optional),
    Field("scheduleTimeZone", Text, Optional),
    Field("epsilon", Text, Optional),
    Field("parents", List(&Text), Optional),
    Field("description", Text, Or("\"\"")),
    Field("owner", Text, Or("\"\"")),
    Field("ownerName", Text, Or("\"\"")),
    Field("runAsUser", Text, Optional),
    Field("cpus", AMOUNT, Or("0.1")),
    Field("mem", AMOUNT, Or("128")),
    Field("disk", AMOUNT, Or("256")),
    Field("retries", Rule::Clamped(1000), Or("2")),
    Field("maxCompletionTime", Number(0.0, i64::MAX as f64), Optional),
    Field("disabled", Flag, Or("false")),
    Field("concurrent", Flag, Or("false")),
    Field("softError", Flag, Or("false")),
    Field("highPriority", Flag, Or("false")),
    Field(
        "environmentVariables",
        List(&Object(&[Field("name", Text, Required), Field("value", Text, Required)])),
        Or("[]"),
    ),
    Field("uris", List(&Text), Optional),
    Field("fetch", List(&ARTIFACT), Or("[]")),
    Field("constraints", List(&List(&Text)), Or("[]")),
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
    Field("extract", Flag, Or("true")),
    Field("executable", Flag, Or("false")),
    Field("cache", Flag, Or("false")),
    Field("destPath", Text, Optional),
    Field("output_file", Text, Optional),
]);

const CONTAINER: Rule = Object(&[
    Field("type", OneOf(&["DOCKER", "MESOS"]), Or("\"DOCKER\"")),
    Field("image", Text, Required),
    Field("network", OneOf(&["HOST", "BRIDGE", "USER"]), Or("\"HOST\"")),
    Field("networkName", Text, Optional),
    Field("networkInfos", List(&NETWORK), Optional),
    Field("forcePullImage", Flag, Or("false")),
    Field("parameters", PAIRS, Or("[]")),
    Field("volumes", List(&VOLUME), Or("[]")),
]);

const PAIRS: Rule = List(&Object(&[Field("key", Text, Required), Field("value", Text, Required)]));

/// Chronos stores the last two fields, and does not use them.
const NETWORK: Rule = Object(&[
    Field("name", Text, Required),
    Field("labels", PAIRS, Or("[]")),
    Field("protocol", ReadOnly, Optional),
    Field("portMappings", ReadOnly, Optional),
]);

const VOLUME: Rule = Object(&[
    Field("containerPath", Text, Required),
    Field("hostPath", Text, Optional),
    Field("mode", OneOf(&["RW", "RO"]), Or("\"RW\"")),
    Field(
        "external",
        Object(&[
            Field("name", Text, Required),
            Field("provider", Text, Required),
            Field("options", PAIRS, Or("[]")),
        ]),
        Optional,
    ),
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
    Field("parameters", Map(&Text), Optional),
    Field("requiredParameters", List(&Text), Optional),
    Field("concurrentRuns", Integer(1, 10_000), Optional),
    Field("maxFailures", Integer(1, COUNT_MAX), Optional),
    Field("gang", Flag, Optional),
    Field("endWithLeader", Flag, Optional),
    Field("preemptible", Flag, Optional),
    Field("noRetryExitCodes", List(&Integer(1, 255)), Optional),
]);
