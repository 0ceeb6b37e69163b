//! The rules that apps and pods share.

use scheduler_core::services::INSTANCES_MAX;

use super::Absent::{Optional, Or, Required};
use super::Rule::{Either, Flag, Integer, List, Map, Number, Object, OneOf, Text, Unsupported};
use super::{Field, Rule};

/// One year.
const SECONDS_MAX: i64 = 31_536_000;

pub(super) const INSTANCES: Rule = Integer(0, INSTANCES_MAX as i64);
pub(super) const AMOUNT: Rule = Number(0.0, 1e12);
pub(super) const GPUS: Rule = Integer(0, 1024);
pub(super) const PORT: Rule = Integer(0, 65535);
pub(super) const SECONDS: Rule = Rule::Clamped(SECONDS_MAX);
pub(super) const FRACTIONAL_SECONDS: Rule = Number(0.0, i64::MAX as f64);
pub(super) const FAILURES: Rule = Rule::Clamped(i32::MAX as i64);
pub(super) const FACTOR: Rule = Number(1.0, 1000.0);
pub(super) const LABELS: Rule = Map(&Text);
pub(super) const KILL_SELECTION: Rule = OneOf(&["YOUNGEST_FIRST", "OLDEST_FIRST"]);
pub(super) const SECRET_REFERENCE: Rule = Object(&[Field("secret", Text, Required)]);
pub(super) const ENVIRONMENT: Rule = Map(&Either(&SECRET_REFERENCE, &Text));
pub(super) const SECRETS: Rule = Map(&Object(&[Field("source", Text, Required)]));
pub(super) const CHECK: Rule = Unsupported("use a health check or a readiness check");

pub(super) const NETWORKS: Rule = List(&Object(&[
    Field("mode", OneOf(&["host", "container/bridge", "container"]), Or("\"container\"")),
    Field("name", Text, Optional),
    Field("labels", LABELS, Optional),
]));

pub(super) const UPGRADE: Rule = Object(&[
    Field("minimumHealthCapacity", Number(0.0, 1.0), Optional),
    Field("maximumOverCapacity", Number(0.0, 1.0), Optional),
]);

pub(super) const UNREACHABLE: Rule = Either(
    &Object(&[
        Field("inactiveAfterSeconds", SECONDS, Or("0")),
        Field("expungeAfterSeconds", SECONDS, Optional),
    ]),
    &OneOf(&["disabled"]),
);

const LIMIT: Rule = Either(&AMOUNT, &OneOf(&["unlimited"]));
pub(super) const LIMITS: Rule =
    Object(&[Field("cpus", LIMIT, Optional), Field("mem", LIMIT, Optional)]);

pub(super) const PERSISTENT: Rule = Object(&[
    Field("type", OneOf(&["root", "path", "mount"]), Or("\"root\"")),
    Field("size", Integer(1, 1 << 40), Required),
    Field("maxSize", Integer(1, 1 << 40), Optional),
    Field("constraints", List(&List(&Text)), Optional),
    Field("profileName", Unsupported("there is no CSI storage"), Optional),
]);

pub(super) const LINUX_INFO: Rule = Object(&[
    Field(
        "seccomp",
        Object(&[Field("profileName", Text, Optional), Field("unconfined", Flag, Or("false"))]),
        Optional,
    ),
    Field(
        "ipcInfo",
        Object(&[
            Field("mode", OneOf(&["PRIVATE", "SHARE_PARENT"]), Required),
            Field("shmSize", Integer(0, u32::MAX as i64), Optional),
        ]),
        Optional,
    ),
]);

/// The settings that Marathon does not have.
pub(super) const EXTENSIONS: Rule = Object(&[
    Field("perAgent", Flag, Or("false")),
    Field("priority", Integer(-1_000_000, 1_000_000), Or("0")),
    Field("canaries", INSTANCES, Or("0")),
    Field("deadlineSeconds", Number(1.0, SECONDS_MAX as f64), Optional),
    Field("autoRollback", Flag, Or("false")),
    Field("minimumReadySeconds", FRACTIONAL_SECONDS, Optional),
    Field("withdrawalSeconds", FRACTIONAL_SECONDS, Optional),
    Field("labelsInPlace", Flag, Optional),
]);
