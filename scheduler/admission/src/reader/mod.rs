//! Turns the definitions of one request into the scheduler's, and bounds the work that the request causes.

mod confine;
mod home;
mod job;
mod needs;
mod origin;
mod ports;
mod run_policy;
mod service;
mod task;

use std::collections::BTreeSet;

use scheduler_core::services::CHANGE_BYTES_MAX;
use scheduler_core::template::{Container, Mount, Template};
use statemachine::cluster::FeatureLevel;

use self::confine::Refusals;
use self::home::Home;
pub use self::origin::StatedOrigin;
pub use self::ports::HeldPorts;
use self::ports::ServicePorts;
pub use self::service::default_capacities;
use crate::context::Context;
use crate::error::{Error, Report};

/// The maximum size of a format's document, and of a template for each of its containers.
const DEFINITION_BYTES_MAX: usize = 128 << 10;
/// The further size that each uploaded file with metadata allows, up to twice the maximum in all.
const METADATA_BYTES: usize = 64;

/// Reads the definitions of one request.
#[derive(Debug)]
pub struct Reader<'a> {
    pub context: Context<'a>,
    pub report: Report,
    /// Whether a document without a number of instances keeps the current one, instead of its format's default.
    pub keeps_scale: bool,
    pub origin: StatedOrigin,
    ports: ServicePorts,
    /// The services and jobs that the request has named.
    names: BTreeSet<String>,
    /// The regular expressions that are known to be valid.
    patterns: BTreeSet<String>,
    bytes: usize,
    /// Whether any of its documents is new, or differs from the stored one.
    has_edits: bool,
    /// The namespace of the latest definition.
    home: Option<Home>,
    /// Set once the request has named a service or job that its principal may not change.
    denial: Option<Error>,
    refusals: Refusals,
}

/// Where a definition came from.
pub struct Source<'a> {
    /// The format's own document, which its API returns. Empty for the typed API.
    pub document: Vec<u8>,
    /// Converts the path of a typed field, such as `placement/role`, to its path in the request.
    pub locate: &'a dyn Fn(&str) -> String,
}

impl std::fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

impl<'a> Reader<'a> {
    /// Starts to read a request. The service ports that it assigns stay in `held` until the result of
    /// [`Self::finish`] is dropped.
    pub fn new(context: Context<'a>, held: &HeldPorts) -> Self {
        Self {
            context,
            report: Report::default(),
            keeps_scale: false,
            origin: StatedOrigin::default(),
            ports: ServicePorts::new(held),
            names: BTreeSet::new(),
            patterns: BTreeSet::new(),
            bytes: 0,
            has_edits: false,
            home: None,
            denial: None,
            refusals: Refusals::default(),
        }
    }

    /// Returns whether the request is rejected whatever else it contains. A format checks this before it does any
    /// work for another definition.
    pub fn is_exhausted(&self) -> bool {
        self.denial.is_some() || self.report.is_full() || self.bytes > CHANGE_BYTES_MAX
    }

    /// Returns whether the request has defined a service or job with this name.
    pub fn has_read(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns the size of the definitions so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fails if the request has an invalid field or exceeds a limit. Otherwise returns its unknown fields, and the
    /// service ports that it holds.
    pub fn finish(
        mut self,
    ) -> Result<(Vec<String>, impl AsRef<[u16]> + Send + Sync + use<>), Error> {
        self.denial.take().map_or(Ok(()), Err)?;
        // A client sends a deployed document again to scale it, with the unknown fields that it always had.
        for path in std::mem::take(&mut self.report.doubtful).into_iter().filter(|_| self.has_edits)
        {
            self.report.error(path, "is unknown, and would have no effect; correct or remove it");
        }
        self.check_fields()?;
        if self.bytes > CHANGE_BYTES_MAX {
            let cause =
                "the change is too large for one journal entry; split it into several requests";
            return Err(Error::Conflict(cause.into()));
        }
        Ok((self.report.ignored, self.ports))
    }

    /// Checks the conditions that services and jobs share, and counts the definition.
    fn admit(&mut self, name: &str, template: &Template, source: &Source<'_>, field: &str) {
        let (report, encoded) = (&mut self.report, template.encode().len());
        let mut error = |field: &str, cause: &str| report.error((source.locate)(field), cause);
        if template.containers.iter().any(|container| container.prints_digest)
            && (name.starts_with('/') || !template.containers.iter().all(Container::is_docker))
        {
            error("template", "printsDigest requires a job with the runtime docker");
        }
        if !self.names.insert(name.to_owned()) {
            error(field, "occurs more than once in the request");
        }
        let mut is_well_formed = true;
        crate::rules::check(template, &mut |field, cause| {
            is_well_formed = false;
            error(field, cause);
        });
        crate::rules::check_group(name, template, &mut error);
        crate::network::check(self.context, template, name.starts_with('/'), &mut error);
        for (index, container) in template.containers.iter().enumerate() {
            if let Some(mount) = container.mounts.iter().position(|mount| mount.owner.is_some())
                && let Err(cause) = require_level(self.context, "an owner")
            {
                error(&format!("template/containers({index})/mounts({mount})"), &cause);
            }
        }
        crate::identity::check(self.context, self.home.is_some(), template, &mut error);
        if template.has_identity()
            && let Err(cause) = require_level(self.context, "an identity")
        {
            error("template", &cause);
        }
        let shares_paths = template.containers.iter().any(|it| !it.shared_paths.is_empty());
        if (shares_paths || template.group_volumes().any(|volume| volume.shared))
            && let Err(cause) = require_level(self.context, "a shared volume")
        {
            error("template", &cause);
        }
        // A stored template is exempt, because clients send it again to scale or suspend its workload.
        let (state, is_service) = (self.context.state, name.starts_with('/'));
        let stored = if is_service {
            name.parse().ok().and_then(|id| state.service(&id)).map(|service| &service.current.spec)
        } else {
            state.job(name).map(|job| &job.spec.task)
        };
        let document = if is_service {
            stored.map(|spec| &spec.definition)
        } else {
            state.job(name).map(|job| &job.spec.definition)
        };
        self.has_edits |= document.is_none_or(|document| document[..] != source.document[..]);
        if is_well_formed && stored.is_none_or(|spec| *spec.template != *template) {
            crate::launchable::check(template, is_service, &mut error);
            crate::network::check_guards(self.context, template, &mut error);
        }
        // A format repeats a pod's variables in each container, and its document may be more compact.
        let allowed = if source.document.is_empty() { 1 } else { 2 } * template.containers.len();
        let mounts = template.containers.iter().flat_map(|it| &it.mounts);
        let files = mounts.filter_map(Mount::entries).flatten();
        let metadata = files.filter(|(_, it)| it.metadata.is_some()).count() * METADATA_BYTES;
        if source.document.len() > DEFINITION_BYTES_MAX
            || encoded > allowed.max(1) * DEFINITION_BYTES_MAX + metadata.min(DEFINITION_BYTES_MAX)
        {
            error("", &format!("must be at most {DEFINITION_BYTES_MAX} bytes"));
        }
        self.bytes += encoded + source.document.len();
    }
}

/// Rejects a setting while the quorum may have a master of the previous release, which would drop it.
fn require_level(context: Context<'_>, setting: &str) -> Result<(), String> {
    let level = FeatureLevel::SAFE_DEFAULTS;
    if context.view.cluster.cluster.feature_level < level {
        return Err(format!(
            "{setting} requires feature level {level}; finish the upgrade of the masters"
        ));
    }
    Ok(())
}
