//! The fields of a pod.

use super::Absent::{Optional, Or, Required};
use super::Rule::{Flag, List, Number, Object, OneOf, ReadOnly, Text, Unsupported};
use super::common::{
    AMOUNT, CHECK, ENVIRONMENT, EXTENSIONS, FACTOR, FAILURES, FRACTIONAL_SECONDS, GPUS, INSTANCES,
    KILL_SELECTION, LABELS, LIMITS, LINUX_INFO, NETWORKS, PERSISTENT, PORT, SECONDS,
    SECRET_REFERENCE, SECRETS, UNREACHABLE, UPGRADE,
};
use super::{Field, Rule};

pub(crate) const POD: Rule = Object(&[
    Field("id", Text, Required),
    Field("containers", List(&CONTAINER), Required),
    Field("user", Text, Optional),
    Field("role", Text, Optional),
    Field("environment", ENVIRONMENT, Or("{}")),
    Field("labels", LABELS, Or("{}")),
    Field("secrets", SECRETS, Or("{}")),
    Field("volumes", List(&VOLUME), Or("[]")),
    Field("networks", NETWORKS, Optional),
    Field("scaling", SCALING, Or("{}")),
    Field("scheduling", SCHEDULING, Or("{}")),
    Field("executorResources", EXECUTOR_RESOURCES, Or("{}")),
    Field("linuxInfo", LINUX_INFO, Optional),
    Field("legacySharedCgroups", Flag, Optional),
    Field("mesolith", EXTENSIONS, Or("{}")),
    Field("version", ReadOnly, Optional),
]);

const SCALING: Rule = Object(&[
    Field("kind", OneOf(&["fixed"]), Or("\"fixed\"")),
    Field("instances", INSTANCES, Or("1")),
    Field("maxInstances", INSTANCES, Optional),
]);

const SCHEDULING: Rule = Object(&[
    Field(
        "backoff",
        Object(&[
            Field("backoff", FRACTIONAL_SECONDS, Or("1")),
            Field("backoffFactor", FACTOR, Or("1.15")),
            Field("maxLaunchDelay", FRACTIONAL_SECONDS, Or("300")),
        ]),
        Or("{}"),
    ),
    Field("upgrade", UPGRADE, Or("{}")),
    Field(
        "placement",
        Object(&[
            Field(
                "constraints",
                List(&Object(&[
                    Field("fieldName", Text, Required),
                    Field("operator", Text, Required),
                    Field("value", Text, Optional),
                ])),
                Or("[]"),
            ),
            Field("acceptedResourceRoles", List(&Text), Optional),
        ]),
        Or("{}"),
    ),
    Field("killSelection", KILL_SELECTION, Or("\"YOUNGEST_FIRST\"")),
    Field("unreachableStrategy", UNREACHABLE, Optional),
]);

const EXECUTOR_RESOURCES: Rule = Object(&[
    Field("cpus", Number(0.01, 1e12), Or("0.1")),
    Field("mem", Number(32.0, 1e12), Or("32")),
    Field("disk", Number(1.0, 1e12), Or("10")),
]);

const VOLUME: Rule = Object(&[
    Field("name", Text, Required),
    Field("host", Text, Optional),
    Field("secret", Text, Optional),
    Field("persistent", PERSISTENT, Optional),
    Field("external", Unsupported("there is no CSI storage"), Optional),
]);

const COMMAND: Field = Field(
    "command",
    Object(&[Field("shell", Text, Optional), Field("argv", List(&Text), Optional)]),
    Required,
);

const CONTAINER: Rule = Object(&[
    Field("name", Text, Required),
    Field("exec", Object(&[COMMAND, Field("overrideEntrypoint", Flag, Optional)]), Optional),
    Field(
        "resources",
        Object(&[
            Field("cpus", AMOUNT, Required),
            Field("mem", AMOUNT, Required),
            Field("disk", AMOUNT, Or("0")),
            Field("gpus", GPUS, Or("0")),
        ]),
        Required,
    ),
    Field("resourceLimits", LIMITS, Optional),
    Field(
        "endpoints",
        List(&Object(&[
            Field("name", Text, Required),
            Field("containerPort", PORT, Optional),
            Field("hostPort", PORT, Optional),
            Field("protocol", List(&Text), Or("[\"tcp\"]")),
            Field("labels", LABELS, Or("{}")),
            Field("networkNames", List(&Text), Optional),
        ])),
        Or("[]"),
    ),
    Field(
        "image",
        Object(&[
            Field("kind", OneOf(&["DOCKER"]), Or("\"DOCKER\"")),
            Field("id", Text, Required),
            Field("forcePull", Flag, Optional),
            Field("pullConfig", SECRET_REFERENCE, Optional),
        ]),
        Optional,
    ),
    Field("environment", ENVIRONMENT, Or("{}")),
    Field("user", Text, Optional),
    Field("healthCheck", HEALTH_CHECK, Optional),
    Field("check", CHECK, Optional),
    Field(
        "volumeMounts",
        List(&Object(&[
            Field("name", Text, Required),
            Field("mountPath", Text, Required),
            Field("readOnly", Flag, Or("false")),
        ])),
        Or("[]"),
    ),
    Field(
        "artifacts",
        List(&Object(&[
            Field("uri", Text, Required),
            Field("extract", Flag, Or("true")),
            Field("executable", Flag, Or("false")),
            Field("cache", Flag, Or("false")),
            Field("destPath", Text, Optional),
        ])),
        Or("[]"),
    ),
    Field("labels", LABELS, Or("{}")),
    Field(
        "lifecycle",
        Object(&[Field("killGracePeriodSeconds", FRACTIONAL_SECONDS, Optional)]),
        Optional,
    ),
    Field("tty", Flag, Optional),
    Field("linuxInfo", LINUX_INFO, Optional),
]);

const HEALTH_CHECK: Rule = Object(&[
    Field(
        "http",
        Object(&[
            Field("endpoint", Text, Required),
            Field("path", Text, Optional),
            Field("scheme", OneOf(&["HTTP", "HTTPS"]), Or("\"HTTP\"")),
        ]),
        Optional,
    ),
    Field("tcp", Object(&[Field("endpoint", Text, Required)]), Optional),
    Field("exec", Object(&[COMMAND]), Optional),
    Field("gracePeriodSeconds", SECONDS, Or("300")),
    Field("intervalSeconds", SECONDS, Or("60")),
    Field("timeoutSeconds", SECONDS, Or("20")),
    Field("delaySeconds", SECONDS, Or("15")),
    Field("maxConsecutiveFailures", FAILURES, Or("3")),
]);
