//! The fields of an app, in both networking forms.

use super::Absent::{Optional, Or, Required};
use super::Rule::{Flag, Integer, List, Map, Object, OneOf, ReadOnly, Text, Unsupported};
use super::common::{
    AMOUNT, CHECK, ENVIRONMENT, EXTENSIONS, FACTOR, FAILURES, FRACTIONAL_SECONDS, GPUS, INSTANCES,
    KILL_SELECTION, LABELS, LIMITS, LINUX_INFO, NETWORKS, PERSISTENT, PORT, SECONDS,
    SECRET_REFERENCE, SECRETS, UNREACHABLE, UPGRADE,
};
use super::{Field, Rule};

pub(crate) const APP: Rule = Object(&[
    Field("id", Text, Required),
    Field("cmd", Text, Optional),
    Field("args", List(&Text), Optional),
    Field("user", Text, Optional),
    Field("env", ENVIRONMENT, Or("{}")),
    Field("labels", LABELS, Or("{}")),
    Field("instances", INSTANCES, Or("1")),
    Field("cpus", AMOUNT, Or("1")),
    Field("mem", AMOUNT, Or("128")),
    Field("disk", AMOUNT, Or("0")),
    Field("gpus", GPUS, Or("0")),
    Field("resourceLimits", LIMITS, Optional),
    Field("role", Text, Optional),
    Field("acceptedResourceRoles", List(&Text), Optional),
    Field("constraints", List(&List(&Text)), Or("[]")),
    Field("dependencies", List(&Text), Or("[]")),
    Field("container", CONTAINER, Optional),
    Field("networks", NETWORKS, Optional),
    Field("portDefinitions", List(&PORT_DEFINITION), Optional),
    Field("requirePorts", Flag, Or("false")),
    Field("fetch", List(&ARTIFACT), Or("[]")),
    Field("secrets", SECRETS, Or("{}")),
    Field("healthChecks", List(&HEALTH_CHECK), Or("[]")),
    Field("readinessChecks", List(&READINESS_CHECK), Or("[]")),
    Field("backoffSeconds", FRACTIONAL_SECONDS, Or("1")),
    Field("backoffFactor", FACTOR, Or("1.15")),
    Field("maxLaunchDelaySeconds", FRACTIONAL_SECONDS, Or("300")),
    Field("upgradeStrategy", UPGRADE, Or("{}")),
    Field("unreachableStrategy", UNREACHABLE, Optional),
    Field("killSelection", KILL_SELECTION, Or("\"YOUNGEST_FIRST\"")),
    Field("taskKillGracePeriodSeconds", SECONDS, Optional),
    Field("tty", Flag, Optional),
    Field("mesolith", EXTENSIONS, Or("{}")),
    Field("ports", List(&PORT), Optional),
    Field("uris", List(&Text), Optional),
    Field("ipAddress", IP_ADDRESS, Optional),
    Field("executor", Text, Optional),
    Field("check", CHECK, Optional),
    Field("executorResources", Unsupported("an app has no executor"), Optional),
    Field("storeUrls", Unsupported("use fetch"), Optional),
    Field("residency", ReadOnly, Optional),
    Field("version", ReadOnly, Optional),
    Field("versionInfo", ReadOnly, Optional),
    Field("deployments", ReadOnly, Optional),
    Field("lastTaskFailure", ReadOnly, Optional),
    Field("readinessCheckResults", ReadOnly, Optional),
    Field("taskStats", ReadOnly, Optional),
    Field("tasks", ReadOnly, Optional),
    Field("tasksHealthy", ReadOnly, Optional),
    Field("tasksRunning", ReadOnly, Optional),
    Field("tasksStaged", ReadOnly, Optional),
    Field("tasksUnhealthy", ReadOnly, Optional),
]);

const PROTOCOL: Field =
    Field("protocol", OneOf(&["tcp", "udp", "udp,tcp", "tcp,udp"]), Or("\"tcp\""));

const PORT_DEFINITION: Rule = Object(&[
    Field("port", PORT, Or("0")),
    PROTOCOL,
    Field("name", Text, Optional),
    Field("labels", LABELS, Or("{}")),
]);

const PORT_MAPPINGS: Rule = List(&Object(&[
    Field("containerPort", PORT, Or("0")),
    Field("hostPort", PORT, Optional),
    Field("servicePort", PORT, Or("0")),
    PROTOCOL,
    Field("name", Text, Optional),
    Field("labels", LABELS, Or("{}")),
    Field("networkNames", List(&Text), Optional),
]));

const CONTAINER: Rule = Object(&[
    Field("type", OneOf(&["DOCKER", "MESOS"]), Or("\"DOCKER\"")),
    Field("docker", DOCKER, Optional),
    Field("volumes", List(&VOLUME), Or("[]")),
    Field("portMappings", PORT_MAPPINGS, Optional),
    Field("linuxInfo", LINUX_INFO, Optional),
    Field("appc", Unsupported("use a Docker or OCI image"), Optional),
]);

const DOCKER: Rule = Object(&[
    Field("image", Text, Required),
    Field("forcePullImage", Flag, Or("false")),
    Field("privileged", Flag, Or("false")),
    Field(
        "parameters",
        List(&Object(&[Field("key", Text, Required), Field("value", Text, Required)])),
        Or("[]"),
    ),
    Field("pullConfig", SECRET_REFERENCE, Optional),
    Field("network", OneOf(&["HOST", "BRIDGE", "USER"]), Optional),
    Field("portMappings", PORT_MAPPINGS, Optional),
    Field("credential", Unsupported("use pullConfig with a secret"), Optional),
]);

const VOLUME: Rule = Object(&[
    Field("containerPath", Text, Required),
    Field("mode", OneOf(&["RW", "RO"]), Optional),
    Field("hostPath", Text, Optional),
    Field("persistent", PERSISTENT, Optional),
    Field("secret", Text, Optional),
    Field(
        "external",
        Object(&[
            Field("name", Text, Required),
            Field("provider", OneOf(&["dvdi"]), Required),
            Field("size", Integer(0, 1 << 40), Optional),
            Field("options", Map(&Text), Or("{}")),
            Field("shared", Flag, Optional),
        ]),
        Optional,
    ),
]);

const ARTIFACT: Rule = Object(&[
    Field("uri", Text, Required),
    Field("extract", Flag, Or("true")),
    Field("executable", Flag, Or("false")),
    Field("cache", Flag, Or("false")),
    Field("destPath", Text, Optional),
    Field("outputFile", Text, Optional),
]);

const HEALTH_CHECK: Rule = Object(&[
    Field(
        "protocol",
        OneOf(&["HTTP", "HTTPS", "TCP", "COMMAND", "MESOS_HTTP", "MESOS_HTTPS", "MESOS_TCP"]),
        Or("\"HTTP\""),
    ),
    Field("path", Text, Optional),
    Field("port", PORT, Optional),
    // DC/OS's form adds it.
    Field("portType", ReadOnly, Optional),
    Field("portIndex", Integer(0, 1000), Optional),
    Field("command", Object(&[Field("value", Text, Required)]), Optional),
    Field("ipProtocol", OneOf(&["IPv4", "IPv6"]), Optional),
    Field("gracePeriodSeconds", SECONDS, Or("300")),
    Field("intervalSeconds", SECONDS, Or("60")),
    Field("timeoutSeconds", SECONDS, Or("20")),
    Field("delaySeconds", SECONDS, Or("15")),
    Field("maxConsecutiveFailures", FAILURES, Or("3")),
    Field("ignoreHttp1xx", Flag, Optional),
]);

const READINESS_CHECK: Rule = Object(&[
    Field("name", Text, Or("\"readinessCheck\"")),
    Field("protocol", OneOf(&["HTTP", "HTTPS"]), Or("\"HTTP\"")),
    Field("path", Text, Or("\"/\"")),
    Field("portName", Text, Or("\"http-api\"")),
    Field("intervalSeconds", SECONDS, Or("30")),
    Field("timeoutSeconds", SECONDS, Or("10")),
    Field("httpStatusCodesForReady", List(&Integer(100, 599)), Or("[200]")),
    Field("preserveLastResponse", Flag, Optional),
]);

const IP_ADDRESS: Rule = Object(&[
    Field("networkName", Text, Optional),
    Field("labels", LABELS, Optional),
    Field("groups", Unsupported("use labels"), Optional),
    Field(
        "discovery",
        Object(&[Field(
            "ports",
            List(&Object(&[
                Field("number", PORT, Required),
                Field("name", Text, Optional),
                PROTOCOL,
                Field("labels", LABELS, Or("{}")),
            ])),
            Or("[]"),
        )]),
        Optional,
    ),
]);
