//! Replaces stored data of an earlier form, once a leader has found it. The events are ordinary ones, so the masters of the
//! previous release apply them too.

use platform_state::projects::Command::ChangeProject;

use super::Step;
use crate::event::Event;
use crate::model::JobName;
use crate::{jobs, stored};

impl Step<'_> {
    /// Stores the record that a job stands for, and deletes the job. The job stays if either is rejected.
    pub(super) fn migrate_job(&mut self, name: &JobName) -> Option<()> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (project, record) = stored::record_in(state.job(name)?)?;
        let change = ChangeProject { project: project.as_str().into(), records: vec![record] };
        let changed = state.platform.decide(view.now, &change.into()).ok()?;
        let deletion = jobs::Command::Change { defined: Vec::new(), deleted: vec![name.clone()] };
        let deleted = jobs::decide(state, view, &deletion).ok()?;
        for event in changed.into_iter().map(Event::Platform).chain(deleted) {
            self.record(&event);
        }
        Some(())
    }
}
