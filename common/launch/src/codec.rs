//! Puts a launch message into a task and a report into a status update, and reads them back.

use protocol::v1::volume::{Source, source};
use protocol::v1::{self, ExecutorInfo, SeccompInfo, TaskInfo, TaskStatus};
use task_checks::Plan;

use crate::mesos::{self, label, value_of};
use crate::message::{LaunchMessage, Mount, Reference, SkippedEdits, TaskReport};
use crate::stored;

/// The capability of an agent that reads version 1. Neither Mesos nor an agent's policy uses this number.
pub const CAPABILITY: i32 = task_preparation::replica::CAPABILITY;

/// Starts `TaskInfo.data`. The version and JSON follow.
const PREFIX: &[u8] = b"mesolith.launch.v";
const VERSION: &[u8] = b"1\n";
/// Unlike `TaskStatus.data`, labels remain in the stored statuses of agents and masters.
const REPORT_LABEL: &str = "mesolith.report";
/// A secret name that is neither a file name nor an argument, so that the agents' resolvers reject it.
const UNRESOLVABLE: &str = "-/";
const SHA256_DIGITS: usize = 64;

/// The encoding of a launch message. An agent reports in the form of the task's launch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Typed,
    /// The form that uses [only the fields of Mesos](mesos).
    Mesos,
}

impl Form {
    pub fn of(task: &TaskInfo) -> Self {
        if task.data().starts_with(PREFIX) { Self::Typed } else { Self::Mesos }
    }
}

impl LaunchMessage {
    /// Reads a task's message in either form. Only the workload of a pod's task needs its `executor`.
    pub fn of(task: &TaskInfo, executor: Option<&ExecutorInfo>) -> Result<Self, &'static str> {
        let Some(rest) = task.data().strip_prefix(PREFIX) else {
            return Ok(mesos::read(task, executor));
        };
        let body = rest.strip_prefix(VERSION).ok_or(
            "The agent does not support this version of the launch message; upgrade the agent",
        )?;
        let message = serde_json::from_slice::<Self>(body).ok();
        message
            .filter(|message| message.checks.as_ref().is_none_or(Plan::is_within_limits))
            .map(|message| Self {
                prints_digest: message.prints_digest || mesos::prints_digest(task),
                ..message
            })
            .ok_or("The launch message is invalid")
    }

    /// Adds the message to a task, and to the `executor` of its pod.
    ///
    /// The typed form leaves an invalid value in the place of each secret, each volume and the confinement. An agent that
    /// ignores the message therefore fails the task, instead of running it without them.
    pub fn attach(&self, form: Form, task: &mut TaskInfo, executor: Option<&mut ExecutorInfo>) {
        let is_mesos = form == Form::Mesos;
        mesos::set_principal(task, self.principal.as_deref());
        if is_mesos {
            mesos::write(self, task, executor);
        } else {
            let body = serde_json::to_vec(self).unwrap_or_default();
            task.data = Some([PREFIX, VERSION, &body].concat().into());
        }
        let secret = |reference: Reference<'_>| v1::Secret {
            r#type: Some(v1::secret::Type::Reference.into()),
            reference: Some(v1::secret::Reference {
                name: if is_mesos { reference.name() } else { UNRESOLVABLE.into() },
                key: None,
            }),
            value: None,
        };
        let environment = task.command.iter_mut().flat_map(|command| &mut command.environment);
        for variable in environment.flat_map(|environment| &mut environment.variables) {
            if let Some(name) = self.secret_variables.get(&variable.name) {
                variable.secret = Some(secret(Reference::Secret(name)));
            }
        }
        let Some(container) = &mut task.container else { return };
        if let Some(docker) = container.docker.as_mut().filter(|_| self.prints_digest) {
            // An agent that ignores the field must not start the image's own program.
            docker.parameters.push(mesos::digest_parameter());
        }
        if self.is_confined {
            let profile = if is_mesos { mesos::CONFINED } else { SeccompInfo::default() };
            container.linux_info.get_or_insert_default().seccomp = Some(profile);
        }
        let image =
            container.mesos.as_mut().and_then(|mesos| mesos.image.as_mut()?.docker.as_mut());
        if let Some((image, name)) = image.zip(self.pull_secret.as_ref()) {
            image.config = Some(secret(Reference::Secret(name)));
        }
        for (index, volume) in container.volumes.iter_mut().enumerate() {
            let Some(mount) = self.mounts.get(&index) else { continue };
            let source = volume.source.insert(Source::default());
            if let Mount::Group(group) = mount {
                source.set_type(source::Type::DockerVolume);
                let unnamed = source::DockerVolume::default();
                source.docker_volume = Some(if is_mesos { mesos::volume(group) } else { unnamed });
            } else {
                source.set_type(source::Type::Secret);
                source.secret = Some(secret(Reference::Mount(&volume.container_path)));
                volume.set_mode(v1::volume::Mode::Ro);
            }
        }
    }
}

impl TaskReport {
    /// Reads the report of a status update in either form, without an invalid digest.
    pub fn of(status: &TaskStatus) -> Self {
        let labels = status.labels.as_ref();
        let mut report = match value_of(labels, REPORT_LABEL) {
            Some(text) => serde_json::from_str(text).unwrap_or_default(),
            None => mesos::read_report(labels),
        };
        report.image_digest.take_if(|digest| {
            let digits = digest.strip_prefix("sha256:").unwrap_or_default();
            digits.len() != SHA256_DIGITS || !digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        });
        report
    }

    /// Returns the edits that it reports as skipped.
    pub fn into_skipped_edits(self) -> Option<SkippedEdits> {
        let summary = self.skipped_edits?;
        let has_stale_files =
            self.has_stale_files.unwrap_or_else(|| stored::has_stale_files(&summary));
        Some(SkippedEdits { summary, has_stale_files })
    }

    /// Encodes the report as the labels of a status update.
    pub fn to_labels(&self, form: Form) -> Option<v1::Labels> {
        let labels = match form {
            _ if *self == Self::default() => return None,
            // The Mesos form cannot name the replica that an adopted task has become.
            Form::Mesos if self.replica.is_none() => mesos::write_report(self),
            Form::Typed | Form::Mesos => {
                vec![label(REPORT_LABEL, serde_json::to_string(self).ok()?)]
            }
        };
        (!labels.is_empty()).then_some(v1::Labels { labels })
    }
}
