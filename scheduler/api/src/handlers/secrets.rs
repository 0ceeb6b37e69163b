//! The routes of secrets and files. None returns a value or a file's content.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::Sealed;
use platform_state::secrets::{Command, VALUE_BYTES_MAX, check_name};
use protocol::access::Rights;
use routes::types::{Secret, Secrets, UploadedFiles};
use scheduler_admission::json::timestamp;
use scheduler_admission::secrets::{check_use, may_use_all_files, may_view, uploader};
use scheduler_admission::{Attachment, Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::Workload;
use scheduler_core::services;

use super::Route;

/// A request whose raw body the master must turn into an [`Attachment`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upload {
    /// The value of the secret with this name.
    Secret(String),
    File,
}

impl Upload {
    /// Classifies a request of the typed API.
    pub fn of(request: &Request) -> Option<Self> {
        match &request.segments()[..] {
            _ if request.method != "PUT" => None,
            ["secrets", name @ ..] => Some(Self::Secret(name.join("/"))),
            ["files", ..] => Some(Self::File),
            _ => None,
        }
    }

    /// Checks a request to set a secret, before its value is compared or sealed.
    pub fn check_secret(permissions: &Rights, name: &str, bytes: usize) -> Result<(), Error> {
        check_name(name).map_err(Error::BadRequest)?;
        check_use(permissions, name)?;
        if bytes > VALUE_BYTES_MAX {
            let limit = VALUE_BYTES_MAX >> 10;
            return Err(Error::BadRequest(format!("a secret's value must be at most {limit} KiB")));
        }
        Ok(())
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::SECRETS, |it, _| Ok(list(it))),
        Route::action(routes::SET_SECRET, set),
        Route::action(routes::REMOVE_SECRET, |_, _, name| {
            Ok(intent(Command::RemoveSecret { name: name.into() }, 204, Body::Empty))
        }),
        Route::get(routes::FILES, |it, _| Ok(files(it))),
        Route::action(routes::UPLOAD_FILE, store),
    ]
}

fn intent(command: Command, status: u16, body: Body) -> Intent {
    Intent::services(services::Command::Platform(command.into()), status, body)
}

fn list(context: Context<'_>) -> Secrets {
    let stored = context.state.platform.secrets.secrets.iter();
    let stored = stored.filter(|(name, _)| may_view(context.permissions, name));
    let mut users: BTreeMap<&str, BTreeSet<(Workload, _)>> = BTreeMap::new();
    for (workload, spec) in services::secrets::in_use(context.state) {
        for (name, version) in &spec.secrets {
            users.entry(name).or_default().insert((workload.clone(), *version));
        }
    }
    let secrets = stored.map(|(name, secret)| {
        let (version, changed_at) = (timestamp(secret.current), timestamp(secret.changed_at));
        let mut shown = Secret { name: name.to_string(), version, changed_at, ..Secret::default() };
        for (workload, version) in users.remove(&**name).unwrap_or_default() {
            match workload {
                Workload::Service(id) if context.any_service(&id).is_ok() => {
                    shown.services.push(id.to_string());
                    shown
                        .outdated_services
                        .extend((version != secret.current).then(|| id.to_string()));
                }
                Workload::Job(name) if context.job(&name).is_ok() => {
                    shown.jobs.push(name.to_string());
                }
                Workload::Service(_) | Workload::Job(_) => {}
            }
        }
        shown.services.dedup();
        shown.outdated_services.dedup();
        shown
    });
    Secrets { secrets: secrets.collect() }
}

fn set(reader: &mut Reader<'_>, request: &Request, name: &str) -> Result<Intent, Error> {
    let Some(Attachment::Secret { bytes, value, same_as }) = request.attachment.clone() else {
        return Err(Error::MethodNotAllowed);
    };
    Upload::check_secret(reader.context.permissions, name, bytes)?;
    let placeholder =
        request.flag("dryRun", false)?.then(|| Sealed { key: 0, bytes: vec![0; bytes].into() });
    let value = value.or(placeholder).ok_or(Error::MethodNotAllowed)?;
    let (deploys, force) = (request.flag("deploy", true)?, request.flag("force", false)?);
    let command = Command::SetSecret { name: name.into(), value, same_as, deploys, force };
    Ok(intent(command, 200, Body::Deployment))
}

/// Omits the files that can be deleted soon, so that a client uploads them again for its definition.
fn files(context: Context<'_>) -> UploadedFiles {
    let soon = context.view.now.after_ms(services::secrets::UPLOAD_GRACE_MS / 2);
    let mut expiring: BTreeSet<_> = match services::secrets::collection(context.state, soon) {
        Some(Command::CollectContents { files, .. }) => files.into_iter().collect(),
        _ => BTreeSet::new(),
    };
    expiring
        .extend(services::reclaimable_files(context.state, soon).into_values().flatten().cloned());
    let (own, sees_all) = (uploader(context.permissions), may_use_all_files(context.permissions));
    let stored = context.state.platform.secrets.files.iter().filter(|it| !expiring.contains(it.0));
    let usable = stored.filter(|(_, it)| sees_all || it.is_from(own));
    UploadedFiles { digests: usable.map(|(digest, _)| digest.to_string()).collect() }
}

fn store(reader: &mut Reader<'_>, request: &Request, named: &str) -> Result<Intent, Error> {
    let Some(Attachment::File { digest, content }) = request.attachment.clone() else {
        return Err(Error::MethodNotAllowed);
    };
    if digest != named {
        return Err(Error::BadRequest(format!(
            "the body has the SHA-256 hash {digest}; send it to files/{digest}"
        )));
    }
    let uploader = uploader(reader.context.permissions).into();
    Ok(intent(Command::StoreFile { digest: digest.into(), content, uploader }, 204, Body::Empty))
}
