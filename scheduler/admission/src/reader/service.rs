//! Turns the definition of a service into the scheduler's.

use std::sync::Arc;

use scheduler_core::model::{
    BackoffPolicy, Kind, Path, Scale, Service, Spec, TaskPolicy, UnreachablePolicy, UpdatePolicy,
};
use scheduler_core::services::autoscale::kept_scale;
use scheduler_core::services::{DEPENDENCIES_MAX, Definition, secrets};
use scheduler_core::stored::imply_origin;
use scheduler_core::template::{Container, Network, Seconds, Template};

use super::{Reader, Source};
use crate::definition::{Backoff, ServiceDefinition, Unreachable, Update};
use crate::failover::cluster_obstacle;
use crate::rules::Errors;

/// The names that routes use after a service's id.
const RESERVED_NAMES: [&str; 3] = ["restart", "tasks", "versions"];
/// The default delay between withdrawing an instance with ports and killing it. It exceeds the TTL of DNS records.
const WITHDRAWAL_MS: u64 = 5000;
/// The default delay on the cluster network, where a service receives connections without declaring a port.
const NETWORK_WITHDRAWAL_MS: u64 = 1000;
/// The default for a service with routes. Its instances are killed earlier, once the proxies have finished their requests.
const ROUTED_WITHDRAWAL_MS: u64 = 30_000;
/// How long an instance without checks must run to count as healthy. A command that exits at once must not replace a
/// working one.
const MINIMUM_RUNNING_MS: u64 = 1000;
const FACTOR_MAX: f64 = 1000.0;

/// Returns the default shares of instances that stay healthy during an update, and that it may add.
pub fn default_capacities(template: &Template) -> (f64, f64) {
    if template.volumes.is_empty() && !template.is_exclusive() { (1.0, 1.0) } else { (0.5, 0.0) }
}

impl Reader<'_> {
    /// Resolves the id of a service within `group`. An error is reported for the field at `path`.
    pub fn id(&mut self, text: &str, group: &Path, path: &str) -> Option<Path> {
        let cause = match group.join(text) {
            Ok(id) if id.segments().next_back().is_none_or(|it| RESERVED_NAMES.contains(&it)) => {
                format!("must have a name other than {}", RESERVED_NAMES.join(", "))
            }
            Ok(id) if id.ancestors().any(|it| it == *group) => {
                self.require(self.context.authorize_path(&id))?;
                match self.enter_service(&id) {
                    Ok(()) => return Some(id),
                    Err(cause) => cause,
                }
            }
            Ok(_) => format!("must be within the group {group}"),
            Err(error) => error.to_string(),
        };
        self.report.error(path, cause);
        None
    }

    /// Reads one service. Returns `None` after reporting an error.
    pub fn service(
        &mut self,
        mut given: ServiceDefinition,
        source: Source<'_>,
    ) -> Option<Definition> {
        let errors = self.report.errors.len();
        let id = self.id(&given.id, &Path::root(), &(source.locate)("id"))?;
        self.complete_ports(&id, &mut given.template, &source);
        let deployed = self.context.state.service(&id).map(AsRef::as_ref);
        crate::sharing::complete(self.context, &mut given, deployed);
        if source.document.is_empty() {
            crate::sharing::stop_only_writer_first(&mut given, deployed);
        }
        self.admit(id.as_str(), &given.template, &source, "id");
        if given.template.containers.iter().any(|it| it.default_arguments.is_some()) {
            let field = (source.locate)("template/containers(0)/defaultArguments");
            self.report.error(field, "is allowed only in a job");
        }
        self.check_scaling(&given, &source);
        let mut published =
            given.template.network.cluster().into_iter().flat_map(|it| &it.published);
        if (given.lifecycle.members.is_some() || published.any(|port| port.slot.is_some()))
            && let Err(cause) = super::require_level(self.context, "a member set")
        {
            self.report.error((source.locate)("lifecycle/members"), cause);
        }
        let failover_field = self.check_failover(&given, &source);
        // A definition that omits it must not discard the kept containers.
        given.lifecycle.keeps_containers |= self
            .context
            .state
            .service(&id)
            .is_some_and(|it| it.current.spec.lifecycle.keeps_containers);
        let existing = self.context.state.services.get(&id);
        let current = existing.filter(|it| !it.is_removed).map(|it| it.current.scale);
        let scale = match (given.per_agent, given.instances, current) {
            (true, ..) => Scale::PerAgent,
            (false, Some(count), _) | (false, None, Some(Scale::Count(count))) => {
                Scale::Count(count)
            }
            (false, None, _) => Scale::Count(1),
        };
        let dependencies = self.dependencies(&id, &given.dependencies, &source);
        let is_marathon_api = !source.document.is_empty() && !self.keeps_scale;
        let mut spec = Spec { dependencies, ..self.spec(given, source) };
        // Marathon's clients scale by sending the definition, which must not undo the rollback of a secret.
        let running = self.context.state.service(&id).map(|it| &it.current.spec);
        if let Some(running) = running.filter(|it| is_marathon_api && it.template == spec.template)
        {
            spec.secrets.clone_from(&running.secrets);
        }
        // A cluster that has lost a host must still accept changes of a service that has the setting.
        if spec.lifecycle.failover.is_some()
            && running.is_none_or(|running| running.lifecycle.failover.is_none())
            && let Some(cause) = cluster_obstacle(self.context.state, self.context.view, &spec)
        {
            self.report.error(failover_field, cause);
        }
        spec.origin = self.origin_of(&spec, running.map(AsRef::as_ref));
        let spec = identify(spec, existing.map(AsRef::as_ref));
        let scale = kept_scale(existing.map(AsRef::as_ref), &spec, scale);
        let is_valid = self.report.errors.len() == errors && !self.is_exhausted();
        is_valid.then_some(Definition { id, spec, scale, restart: false, restores: None })
    }

    fn check_scaling(&mut self, given: &ServiceDefinition, source: &Source<'_>) {
        let mut error = |field: &str, cause: &str| self.report.error((source.locate)(field), cause);
        crate::autoscale::check(given, &mut error);
    }

    /// Returns the place of the setting in the source.
    fn check_failover(&mut self, given: &ServiceDefinition, source: &Source<'_>) -> String {
        let mut error = |field: &str, cause: &str| self.report.error((source.locate)(field), cause);
        crate::failover::check(given, &mut error);
        (source.locate)(crate::failover::FIELD)
    }

    /// Gives each port on the host network a host port, and each port outside a pod a service port.
    fn complete_ports(&mut self, id: &Path, template: &mut Template, source: &Source<'_>) {
        let mut ports: Vec<_> =
            template.containers.iter_mut().flat_map(|it| &mut it.ports).collect();
        for port in ports.iter_mut().filter(|_| template.network == Network::Host) {
            port.host.get_or_insert(0);
        }
        if template.pod.is_none() {
            let mut numbers: Vec<u16> = ports.iter().map(|it| it.service.unwrap_or(0)).collect();
            self.assign_ports(id, &mut numbers, &(source.locate)("template/containers(0)/ports"));
            for (port, number) in ports.into_iter().zip(numbers) {
                port.service = Some(number);
            }
        }
    }

    fn dependencies(&mut self, id: &Path, texts: &[String], source: &Source<'_>) -> Vec<Path> {
        let mut error =
            |field: &str, cause: String| self.report.error((source.locate)(field), cause);
        if texts.len() > DEPENDENCIES_MAX {
            error("dependencies", format!("must be at most {DEPENDENCIES_MAX}"));
            return Vec::new();
        }
        let group = id.parent().unwrap_or_else(Path::root);
        let resolve = |(index, text): (usize, &String)| {
            let field = format!("dependencies({index})");
            group.join(text).map_err(|cause| error(&field, cause.to_string())).ok()
        };
        texts.iter().enumerate().filter_map(resolve).collect()
    }

    /// Derives what decisions depend on, apart from the dependencies and the fingerprint.
    pub(super) fn spec(&mut self, given: ServiceDefinition, source: Source<'_>) -> Spec {
        let ServiceDefinition {
            id: _,
            instances: _,
            per_agent: _,
            dependencies: _,
            mut template,
            placement,
            update,
            backoff,
            unreachable,
            stops_oldest_first,
            lifecycle,
        } = given;
        let needs = Arc::new(self.needs(&template, &placement, &source));
        let is_confined = self.confine(&mut template, placement.priority, &source);
        let error =
            &mut |field: &str, cause: &str| self.report.error((source.locate)(field), cause);
        crate::rules::check_lifecycle(&lifecycle, &template, update, error);
        let task = |it: &Container| TaskPolicy {
            name: it.name.as_deref().unwrap_or("_app").into(),
            user: it.user.as_deref().map(Into::into),
            max_health_failures: it.health_checks.first().map(|it| it.max_failures),
        };
        let is_reachable = template.ports().next().is_some();
        let without_ports = template.network.cluster().map_or(0, |_| NETWORK_WITHDRAWAL_MS);
        let withdrawal_ms = if is_reachable { WITHDRAWAL_MS } else { without_ports };
        let withdrawal_ms =
            if template.routes.is_empty() { withdrawal_ms } else { ROUTED_WITHDRAWAL_MS };
        Spec {
            kind: if template.pod.is_some() { Kind::Pod } else { Kind::App },
            needs,
            tasks: template.containers.iter().map(task).collect(),
            has_readiness_check: template
                .containers
                .iter()
                .any(|it| !it.readiness_checks.is_empty()),
            is_exclusive: template.is_exclusive(),
            is_confined,
            priority: placement.priority,
            dependencies: Vec::new(),
            service_ports: template.ports().filter_map(|(_, it)| it.service).collect(),
            update: update_policy(&template, update, error),
            backoff: backoff_policy(backoff, error),
            unreachable: unreachable_policy(&template, unreachable, error),
            stops_oldest_first,
            withdrawal_ms: update.withdrawal.map_or(withdrawal_ms, |it| it.ms),
            labels_in_place: update.labels_in_place,
            fingerprint: 0,
            origin: None,
            secrets: secrets::current_versions(self.context.state, &template),
            definition: source.document.into(),
            template: Arc::new(template),
            lifecycle,
        }
    }
}

fn update_policy(template: &Template, update: Update, error: Errors<'_>) -> UpdatePolicy {
    let (minimum, surge) = default_capacities(template);
    let surge = update.maximum_surge.unwrap_or(surge);
    if surge > 0.0 && !template.volumes.is_empty() {
        error("update/maximumSurge", "must be 0 with persistent volumes");
    }
    if update.deadline.is_some_and(|it| it < Seconds::of(1.0)) {
        error("update/deadline", "must be at least 1 second");
    }
    let mut millionths = |field: &str, share: f64| {
        if !(0.0..=1.0).contains(&share) {
            error(field, "must be a number from 0 to 1");
        }
        (share * 1e6).round() as u32
    };
    let is_checked =
        |it: &Container| !it.health_checks.is_empty() || !it.readiness_checks.is_empty();
    let ready_ms = if template.containers.iter().any(is_checked) { 0 } else { MINIMUM_RUNNING_MS };
    UpdatePolicy {
        minimum_healthy_ppm: millionths(
            "update/minimumHealthy",
            update.minimum_healthy.unwrap_or(minimum),
        ),
        maximum_surge_ppm: millionths("update/maximumSurge", surge),
        canaries: update.canaries,
        minimum_ready_ms: update.minimum_ready.map_or(ready_ms, |it| it.ms),
        deadline_ms: update.deadline.map(|it| it.ms),
        rolls_back: update.auto_rollback,
    }
}

/// Converts the growth of a delay to thousandths.
pub(super) fn permille(field: &str, factor: f64, error: Errors<'_>) -> u32 {
    if !(1.0..=FACTOR_MAX).contains(&factor) {
        error(field, &format!("must be a number from 1 to {FACTOR_MAX}"));
    }
    (factor * 1000.0).round() as u32
}

fn backoff_policy(
    Backoff { initial, factor, maximum }: Backoff,
    error: Errors<'_>,
) -> BackoffPolicy {
    let factor_permille = permille("backoff/factor", factor, error);
    BackoffPolicy { initial_ms: initial.ms, factor_permille, maximum_ms: maximum.ms }
}

fn unreachable_policy(
    template: &Template,
    given: Option<Unreachable>,
    error: Errors<'_>,
) -> Option<UnreachablePolicy> {
    let is_stateful = !template.volumes.is_empty();
    let (after, expunge_after) = match given {
        None if is_stateful => return None,
        Some(Unreachable::Keep) => return None,
        None => Default::default(),
        Some(Unreachable::Replace { after, expunge_after }) => (after, expunge_after),
    };
    if expunge_after < after {
        error("unreachable/replace/expungeAfter", "must not come before the replacement");
    }
    if is_stateful {
        error("unreachable", "must keep the instance (\"disabled\") with persistent volumes");
    }
    Some(UnreachablePolicy { replace_after_ms: after.ms, expunge_after_ms: expunge_after.ms })
}

/// Sets the fingerprint. A definition that launches like an earlier version gets that version's, so neither another
/// format nor another release restarts an instance. A definition that changes nothing becomes the current one.
fn identify(mut spec: Spec, existing: Option<&Service>) -> Arc<Spec> {
    // As under Docker, a published port gets another target only with new instances, which show that they open it.
    let keeps_targets = |other: &Spec| {
        !spec.is_compose() || spec.template.moved_ports(&other.template).next().is_none()
    };
    // An instance restarts to gain or lose its lease.
    let keeps_lease =
        |other: &Spec| other.lifecycle.failover.is_some() == spec.lifecycle.failover.is_some();
    let is_alike = |other: &Spec| {
        keeps_lease(other)
            && other.needs.runs_like(&spec.needs)
            && keeps_targets(other)
            && other.template.unrouted() == spec.template.unrouted()
    };
    let current = existing.map(|it| &it.current.spec);
    let kept = current.filter(|it| {
        it.delivered_secrets().eq(spec.delivered_secrets())
            && it.needs.runs_like(&spec.needs)
            && keeps_targets(it)
            && if spec.labels_in_place {
                it.template.without_labels().runs_like(&spec.template.without_labels())
            } else {
                it.template.runs_like(&spec.template)
            }
    });
    let versions = existing.into_iter().flat_map(|it| it.versions.values().rev());
    // An instance restarts to gain or lose its confinement.
    let mut versions = versions.filter(|it| {
        it.spec.is_confined == spec.is_confined
            && it.spec.delivered_secrets().eq(spec.delivered_secrets())
    });
    let kept = kept.filter(|it| it.is_confined == spec.is_confined && keeps_lease(it));
    let alike = kept.or_else(|| versions.find(|it| is_alike(&it.spec)).map(|it| &it.spec));
    spec.fingerprint = alike.map_or_else(|| fingerprint(&spec), |it| it.fingerprint);
    // The origin decides whether containers are kept, so it changes only when they are replaced.
    if let Some(current) = current
        .filter(|current| current.fingerprint == spec.fingerprint && current.definition.is_empty())
    {
        spec.origin = current.origin;
    }
    imply_origin(&mut spec);
    match current {
        Some(current) if restates(&spec, current) => current.clone(),
        _ => Arc::new(spec),
    }
}

/// Returns whether `spec` equals `current`, apart from its origin and from having no document.
pub(super) fn restates(spec: &Spec, current: &Spec) -> bool {
    let (fingerprint, definition) = (current.fingerprint, current.definition.clone());
    (spec.definition.is_empty() || spec.definition == definition)
        && *current == Spec { fingerprint, definition, origin: current.origin, ..spec.clone() }
}

/// Hashes what running tasks depend on.
pub(super) fn fingerprint(spec: &Spec) -> u64 {
    let mut needs = serde_json::to_vec(&spec.needs).unwrap_or_default();
    needs.extend(spec.is_confined.then_some(1_u8));
    needs.extend(spec.lifecycle.failover.map(|_| 2_u8));
    needs.extend(spec.delivered_secrets().flat_map(|(_, it)| it.0.to_le_bytes()));
    let hash = blake3::hash(&[spec.template.encode(), needs].concat());
    u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
}
