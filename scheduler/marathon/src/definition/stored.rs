//! What release 0.2.0 stored for a document. An existing service keeps that form, because the same document would otherwise
//! restart it after an upgrade.

use scheduler_admission::json::Fields;
use scheduler_core::model::Spec;
use scheduler_core::template::{Artifact, Network, Port, Template};
use serde_json::Value;

use super::legacy::{ARCHIVE_SUFFIXES, Defaults};
use super::shape::Shape;
use super::template;

/// The defaults of release 0.2.0.
const RELEASED: Defaults = Defaults {
    bridge_name: None,
    labels_bridge: false,
    publishes_endpoints: false,
    host_port: Some(0),
    has_default_port: |ports| !ports.has_definitions && ports.is_bridged,
    is_archive: |uri| ARCHIVE_SUFFIXES.iter().any(|suffix| uri.ends_with(suffix)),
};

/// Returns the earlier defaults if the document, as `translate` reads it with them, is what a service runs.
pub(super) fn kept_defaults(
    running: &Template,
    translate: impl FnOnce(&Defaults) -> Template,
) -> Option<&'static Defaults> {
    (defaulted_parts(&translate(&RELEASED)) == defaulted_parts(running)).then_some(&RELEASED)
}

/// Returns what the defaults affect. Service ports, and with `requirePorts` host ports, are assigned later.
fn defaulted_parts(template: &Template) -> (&Network, Vec<Port>, Vec<&Artifact>) {
    let ports = template.ports().map(|(_, it)| Port {
        service: None,
        host: it.host.and(Some(0)),
        ..it.clone()
    });
    let artifacts = template.containers.iter().flat_map(|it| &it.artifacts);
    (&template.network, ports.collect(), artifacts.collect())
}

/// Translates the document of a definition that journal format 5 stored without a template.
pub fn stored_template(spec: &Spec) -> Template {
    let document = serde_json::from_slice(&spec.definition).unwrap_or_default();
    template::of(&Shape::of(spec.kind, &document))
}

/// Removes the empty list of a persistent volume, which Marathon returns and release 0.2.0 did not store.
pub(super) fn omit_empty_constraints(volume: &mut Value) {
    if let Some(persistent) =
        volume.get_mut("persistent").filter(|it| it["constraints"].items().is_empty())
    {
        persistent.extract("constraints");
    }
}
