//! Recognizes the jobs in which release 0.4.0 kept the records of a Compose project. They never run.
//!
//! `PROJECT.pulled_images.ID` has a pulled digest in the name of its image, and `PROJECT.host_paths.SERVICE` has the paths
//! and hosts of a service in its environment.

use platform_state::projects::{Home, Record};

use crate::model::{Job, JobName, Path, State, Trigger, project_of_job};
use crate::template::{Container, Variable};

const IMAGES: &str = "pulled_images";
const HOMES: &str = "host_paths";
/// The number of hexadecimal digits in the `ID` of a pull.
const ID_DIGITS: usize = 8;

/// Lists the jobs that stand for records, newest first. Of two for one record, the newer counts.
pub(crate) fn record_jobs(state: &State) -> Vec<JobName> {
    let mut jobs: Vec<_> = state.jobs.values().filter(|job| record_in(job).is_some()).collect();
    jobs.sort_by_key(|job| job.defined_at);
    jobs.into_iter().rev().map(|job| job.name.clone()).collect()
}

/// Returns the project and the record that a job stands for. A user's job with such a name stands for none.
pub(crate) fn record_in(job: &Job) -> Option<(Path, Record)> {
    let (prefix, last) = job.name.rsplit_once('.')?;
    let [container] = &job.spec.task.template.containers[..] else { return None };
    let is_idle = !job.is_removed && job.active.is_empty() && job.spec.trigger == Trigger::Manual;
    if !is_idle || !job.spec.definition.is_empty() {
        return None;
    }
    let record = match prefix.rsplit_once('.')?.1 {
        IMAGES => image(last, container)?,
        HOMES => home(last, container)?,
        _ => return None,
    };
    Some((project_of_job(prefix)?, record))
}

/// Reads a pulled digest. The job that performs a pull has the same kind of name, and prints the digest.
fn image(id: &str, container: &Container) -> Option<Record> {
    let (name, digest) = container.image.as_ref()?.name.split_once('@')?;
    let is_generated = id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    (is_generated && !container.prints_digest)
        .then(|| Record::Image { name: name.into(), digest: Some(digest.into()) })
}

fn home(service: &str, container: &Container) -> Option<Record> {
    let items = |variable: &str| match container.environment.get(variable)? {
        Variable::Text(text) => Some(text.split(':').map(str::to_owned).collect()),
        Variable::Secret { .. } => None,
    };
    container.image.as_ref().filter(|image| image.name == HOMES)?;
    let home = Home { paths: items("PATHS")?, hosts: items("HOSTS")? };
    Some(Record::Home { service: service.into(), home: Some(home) })
}
