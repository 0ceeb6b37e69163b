//! `mesolith compose restore --into`: starts an isolated copy of a deployed project on one of its backups.

use std::process::ExitCode;

use anyhow::ensure;
use compose::Names;
use routes::types::CopyProject;

use super::project::ProjectFlags;
use super::up::Timeout;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::backups::restore::RestoreFlags;
use crate::verbs::operation;

pub(super) async fn restore(
    leader: &Leader,
    project: &ProjectFlags,
    name: &str,
    flags: &RestoreFlags,
    timeout: Timeout,
) -> anyhow::Result<ExitCode> {
    let is_name = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
    ensure!(
        name.chars().all(is_name) && !name.is_empty() && name.trim_matches(['-', '_']) == name,
        "the name must have lowercase letters and digits, with - or _ between them"
    );
    leader.check_supported().await?;
    let (to, choice) =
        (Names::new(project.namespace.as_deref(), name).group(), flags.choice.select(None));
    let request = CopyProject { into: to.clone(), at_ms: choice.at_ms, snapshot: choice.snapshot };
    let submission = routes::COPY_PROJECT.at(&project.names()?.0.group()).with(&request);
    if flags.dry_run {
        return operation::dry_run(leader, submission).await.map(|()| ExitCode::SUCCESS);
    }
    let id = leader.call(submission).await?.operation;
    let result = operation::follow_within(leader, &id, None, timeout.duration()).await;
    say(&if result.is_ok() {
        format!(
            "{to} runs on the backup, without routes, published ports or connections to the outside"
        )
    } else {
        format!("{to} is incomplete")
    });
    say(&format!("`mesolith compose -p {name} down --purge` deletes the copy"));
    result.map(|()| ExitCode::SUCCESS)
}
