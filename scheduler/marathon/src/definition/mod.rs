//! Turns the document of an app or pod into the scheduler's definition.

mod app;
mod legacy;
mod pod;
mod policy;
mod ports;
mod rules;
mod shape;

use std::sync::Arc;

use scheduler_core::model::{Kind, Path, Scale, Spec, Version};
use scheduler_core::services::Definition;
use serde_json::Value;

pub(crate) use self::legacy::merge;
pub(crate) use self::ports::{Endpoint, ServicePorts};
pub(crate) use self::shape::Shape;
use crate::error::Report;
use crate::json::{Fields, document};

/// The maximum size of a normalized definition.
const DEFINITION_BYTES_MAX: usize = 128 << 10;

/// The names that routes use after an app's id.
const RESERVED_NAMES: [&str; 3] = ["restart", "tasks", "versions"];

/// The fields that change without a restart.
const IN_PLACE_FIELDS: [&str; 10] = [
    "labels",
    "backoffSeconds",
    "backoffFactor",
    "maxLaunchDelaySeconds",
    "upgradeStrategy",
    "unreachableStrategy",
    "killSelection",
    "dependencies",
    "scaling",
    "mesolith",
];

/// Reads the definitions of one request.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    pub(crate) state: &'a scheduler_core::State,
    pub(crate) settings: &'a statemachine::Settings,
    /// The role of a service that names none.
    pub(crate) default_role: &'a str,
    pub(crate) ports: ServicePorts,
    pub(crate) report: Report,
}

impl Reader<'_> {
    /// Reads one document whose id is relative to `group`. Errors are reported below `path`.
    pub(crate) fn read(
        &mut self,
        kind: Kind,
        given: &Value,
        group: &Path,
        path: &str,
    ) -> Option<Definition> {
        let errors = self.report.errors.len();
        let rule =
            if kind == Kind::App { crate::schema::app::APP } else { crate::schema::pod::POD };
        let mut document = crate::schema::normalize(rule, given, path, &mut self.report);
        let id = self.id(&document["id"], group, path);
        // The remaining rules assume the types, and would repeat these errors.
        let id = id.filter(|_| self.report.errors.len() == errors)?;
        document.set("id", id.as_str());
        let instances = match kind {
            Kind::App => {
                app::complete(self, &id, &mut document, path);
                document.extract("instances")
            }
            Kind::Pod => {
                pod::complete(self, &mut document, path);
                document["scaling"].extract("instances")
            }
        };
        let is_per_agent = document["mesolith"]["perAgent"].flag();
        let scale =
            if is_per_agent { Scale::PerAgent } else { Scale::Count(instances.number() as u32) };
        document.sort_all_objects();
        let shape = Shape::of(kind, &document);
        rules::check(&shape, path, &mut self.report);
        let definition = document.to_string().into_bytes();
        if definition.len() > DEFINITION_BYTES_MAX {
            self.report
                .error(format!("{path}/"), format!("must be at most {DEFINITION_BYTES_MAX} bytes"));
        }
        let spec = policy::spec(
            &shape,
            fingerprint(document.clone()),
            definition.into(),
            path,
            &mut self.report,
        );
        (self.report.errors.len() == errors).then(|| Definition {
            id,
            spec: Arc::new(spec),
            scale,
            restart: false,
        })
    }

    fn id(&mut self, text: &Value, group: &Path, path: &str) -> Option<Path> {
        let cause = match group.join(text.as_str()?) {
            Ok(id) if id.segments().next_back().is_none_or(|it| RESERVED_NAMES.contains(&it)) => {
                format!("must have a name other than {}", RESERVED_NAMES.join(", "))
            }
            Ok(id) if id.ancestors().any(|it| it == *group) => return Some(id),
            Ok(_) => format!("must be within the group {group}"),
            Err(error) => error.to_string(),
        };
        self.report.error(format!("{path}/id"), cause);
        None
    }
}

/// Reads an app that only describes a task, for another API.
pub fn read_app(
    state: &scheduler_core::State,
    settings: &statemachine::Settings,
    default_role: &str,
    app: &Value,
) -> (Option<Arc<Spec>>, Report) {
    let mut reader = Reader {
        state,
        settings,
        default_role,
        ports: ServicePorts::default(),
        report: Report::default(),
    };
    let definition = reader.read(Kind::App, app, &Path::root(), "");
    (definition.map(|it| it.spec), reader.report)
}

/// Hashes the fields that running tasks depend on.
fn fingerprint(mut document: Value) -> u64 {
    for field in IN_PLACE_FIELDS {
        document.extract(field);
    }
    let placement = document.extract("scheduling").extract("placement");
    document.set("placement", placement);
    document.sort_all_objects();
    let hash = blake3::hash(document.to_string().as_bytes());
    u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
}

/// Returns the document that would define a version again.
pub(crate) fn with_instances(spec: &Spec, scale: Scale) -> Value {
    let mut document = document(spec);
    if let Scale::Count(count) = scale {
        match (spec.kind, document.get_mut("scaling")) {
            (Kind::Pod, Some(scaling)) => scaling.set("instances", count),
            _ => document.set("instances", count),
        }
    }
    document
}

/// Returns a definition that deploys a stored version.
pub(crate) fn of_version(id: &Path, version: &Version) -> Definition {
    Definition { id: id.clone(), spec: version.spec.clone(), scale: version.scale, restart: false }
}
