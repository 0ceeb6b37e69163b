//! Reads the template of a framework's task with the rules of a service.

use platform_state::namespaces::Name;
use scheduler_core::model::Spec;
use scheduler_core::template::Template;

use super::home::Home;
use super::{Reader, Source};
use crate::definition::ServiceDefinition;
use crate::error::Error;

impl Reader<'_> {
    /// Validates and confines a template in a namespace, and returns its definition.
    pub(crate) fn task(
        mut self,
        namespace: &Name,
        template: Template,
        source: Source<'_>,
    ) -> Result<Spec, Error> {
        // No service or job has this name, so no stored definition exempts the template from a rule.
        let name = format!("{namespace}:task");
        self.admit(&name, &template, &source, "task_id");
        self.home = Some(Home::new(namespace.clone(), name));
        let spec =
            self.spec(ServiceDefinition { template, ..ServiceDefinition::default() }, source);
        self.check_fields()?;
        Ok(spec)
    }
}
