//! Recognizes the Compose definitions that were stored without an origin, as all were up to release 0.4.0.

use crate::model::{Field, Implied, Kind, Operator, Origin, Spec};

/// Sets the origin that the decoder derives if the stored form omits it.
///
/// A definition that takes its origin from another must pass through here. The leader's state would otherwise differ
/// from that of the masters which decode the definition.
pub fn imply_origin(spec: &mut Spec) {
    if !Origin::is_omitted(&spec.origin) {
        return;
    }
    let is_compose = spec.definition.is_empty() && spec.template.fits_compose();
    spec.origin = is_compose.then(|| {
        let replicas = implies_replicas(spec);
        Origin::ImpliedCompose(Implied { replicas, homes: replicas && implies_homes(spec) })
    });
}

/// Returns whether release 0.3.0 has defined a Compose service. That release cannot request that containers are kept.
fn implies_replicas(spec: &Spec) -> bool {
    spec.kind == Kind::App && !(spec.lifecycle.keeps_containers || spec.lifecycle.step)
}

/// Returns whether only its placement keeps such a service with its host paths. Release 0.3.0 gave it no volume if it had
/// any placement rule, even one that several agents satisfy.
fn implies_homes(spec: &Spec) -> bool {
    let rules = &spec.needs.constraints;
    let names_host = rules
        .iter()
        .any(|rule| matches!((&rule.field, &rule.operator), (Field::Hostname, Operator::Is(_))));
    !rules.is_empty() && !names_host && spec.template.has_unanchored_host_paths()
}
