//! Decides whether a definition is confined, and collects what a member may not define.

use scheduler_core::template::Template;

use super::{Reader, Source};
use crate::confinement::Review;
use crate::error::{Error, FieldError, Report};
use crate::{harmless, permissions};

/// What only an administrator may define, in all definitions of a request.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    fields: Report,
    /// The cause of the first field, after the name of its service or job.
    first: Option<String>,
}

impl Refusals {
    fn add(&mut self, workload: &str, path: String, cause: &str) {
        self.fields.error(path, cause);
        self.first.get_or_insert_with(|| format!("{workload}: {cause}"));
    }
}

impl Reader<'_> {
    /// Gives a member's template its harmless form, and returns whether the template is confined.
    pub(super) fn confine(
        &mut self,
        template: &mut Template,
        priority: i32,
        source: &Source<'_>,
    ) -> bool {
        let Some(home) = &self.home else { return false };
        let (is_member, current) = (
            permissions::is_only_member(self.context.permissions, &home.namespace),
            home.current.as_deref(),
        );
        let mut restricted = template.clone();
        harmless::restrict(&mut restricted);
        // An administrator who deploys a member's unchanged file restarts nothing.
        let is_restricted = is_member
            || current.is_some_and(|spec| spec.is_confined && spec.template.runs_like(&restricted));
        let review = Review::of(
            self.context,
            &home.namespace,
            if is_restricted { &restricted } else { template },
        );
        // A member may restate an administrator's definition, as long as that starts no task.
        if is_member && current.is_none_or(|spec| *spec.template != *template) {
            for FieldError { path, message } in review.refusals() {
                self.refusals.add(&home.workload, (source.locate)(path), message);
            }
        }
        if is_member && priority > current.map_or(0, |spec| spec.priority.max(0)) {
            let cause = "its priority is above 0; lower it, or ask an administrator to deploy it";
            self.refusals.add(&home.workload, (source.locate)("placement/priority"), cause);
        }
        // Its instances would restart only because an upgrade or a grant has made it harmless.
        let stays_unconfined = !is_member
            && review.has_concessions
            && current.is_some_and(|spec| !spec.is_confined && spec.template.runs_like(template));
        let is_confined = review.refusals().is_empty() && !stays_unconfined;
        if is_confined && is_restricted {
            *template = restricted;
        }
        is_confined
    }

    /// Fails with all invalid and all refused fields, if there are any.
    pub(super) fn check_fields(&mut self) -> Result<(), Error> {
        let Refusals { fields: Report { errors: fields, .. }, first } =
            std::mem::take(&mut self.refusals);
        if let Some(cause) = first.filter(|_| self.report.errors.is_empty()) {
            let message = permissions::for_administrators(self.context.permissions, &cause);
            return Err(Error::Refused { message, fields });
        }
        self.report.errors.extend(fields);
        self.report.check()
    }
}
