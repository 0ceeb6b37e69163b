//! The routes of namespaces, their members, and administrators.

use platform_state::namespaces::{Command, FIRST_ADMINISTRATOR, Level, ShareMode, prefix_of_job};
use routes::types::{
    Administrators, DefineNamespace, Member, MemberLevel, Namespace, Namespaces, SetMember,
    SharedDirectory,
};
use scheduler_admission::json::timestamp;
use scheduler_admission::permissions::{check_administrator, may_view_path};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::Path;
use scheduler_core::services;
use statemachine::Role;

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::NAMESPACES, |context, _| {
            let names = context.state.platform.namespaces.names();
            Ok(Namespaces { namespaces: names.filter_map(|it| show(context, it).ok()).collect() })
        }),
        Route::get(routes::NAMESPACE, show),
        Route::change(routes::DEFINE_NAMESPACE, define),
        Route::action(routes::DELETE_NAMESPACE, |_, _, name| {
            Ok(intent(Command::DeleteNamespace { name: name.into() }))
        }),
        Route::change(routes::SET_MEMBER, set_member),
        Route::get(routes::ADMINISTRATORS, administrators),
        Route::action(routes::ADD_ADMINISTRATOR, |_, _, member| {
            Ok(intent(Command::SetAdministrator { member: member.into(), is_administrator: true }))
        }),
        Route::action(routes::REMOVE_ADMINISTRATOR, remove_administrator),
    ]
}

pub(super) fn intent(command: Command) -> Intent {
    Intent::services(services::Command::Platform(command.into()), 204, Body::Empty)
}

fn show(context: Context<'_>, name: &str) -> Result<Namespace, Error> {
    let (state, namespaces) = (context.state, &context.state.platform.namespaces);
    let created = namespaces.created_at(name).filter(|_| may_view_path(context.permissions, name));
    let (created, root) = created
        .zip(name.parse::<Path>().ok())
        .ok_or_else(|| Error::NotFound(format!("Namespace '{name}' does not exist")))?;
    let services = || state.services_in(&root).map(|it| (it.id.as_str(), &it.current.spec));
    let jobs = || {
        let from = state.jobs.range(scheduler_core::model::JobName::from(format!("{name}."))..);
        let own = from.take_while(|(it, _)| prefix_of_job(it) == Some(name));
        own.filter(|(_, it)| !it.is_removed).map(|(name, it)| (&**name, &it.spec.task))
    };
    let member = |(name, level): (&std::sync::Arc<str>, Level)| Member {
        name: name.to_string(),
        level: if level == Level::Operator { MemberLevel::Operator } else { MemberLevel::Viewer },
    };
    let limits =
        context.view.cluster.quotas.get(&Role::from(name)).into_iter().flat_map(|it| &it.limits);
    let unconfined = services().chain(jobs()).filter(|(_, spec)| !spec.is_confined);
    let shares = namespaces.shares_of(name).map(|(path, mode)| SharedDirectory {
        path: path.to_string(),
        read_only: *mode == ShareMode::ReadOnly,
    });
    Ok(Namespace {
        shares: shares.collect(),
        ports: namespaces.ports_of(name).collect(),
        isolated: namespaces.isolated().contains(name),
        name: name.to_owned(),
        created: timestamp(created),
        members: namespaces.members_of(name).map(member).collect(),
        services: services().count(),
        jobs: jobs().count(),
        job_usage: crate::views::runs::usage(
            state.job_usage.get(name).copied().unwrap_or_default(),
        ),
        limits: limits.map(|(name, amount)| (name.to_string(), amount.to_f64())).collect(),
        unconfined: unconfined.map(|(name, _)| name.to_owned()).collect(),
    })
}

fn level(given: MemberLevel) -> Result<Level, Error> {
    match given {
        MemberLevel::Viewer => Ok(Level::Viewer),
        MemberLevel::Operator => Ok(Level::Operator),
        MemberLevel::Unknown => Err(Error::invalid("/level", "must be viewer or operator")),
    }
}

/// Keeps the caller from limiting itself to a namespace, which it could not undo.
pub(super) fn check_not_caller(context: Context<'_>, member: &str) -> Result<(), Error> {
    check_administrator(context.permissions).map_err(Error::Forbidden)?;
    let platform = &context.state.platform;
    let is_lasting =
        platform.nodes.is_managed() || platform.namespaces.is_administrator(member, [""; 0]);
    if context.permissions.principal() == Some(member) && !is_lasting {
        return Err(Error::Conflict(format!(
            "'{member}' could lose its other permissions; run `mesolith admin add {member}` first"
        )));
    }
    Ok(())
}

fn define(
    reader: &mut Reader<'_>,
    _: &Request,
    name: &str,
    body: DefineNamespace,
) -> Result<Intent, Error> {
    let read = |it: Member| {
        check_not_caller(reader.context, &it.name)?;
        Ok((it.name.into(), level(it.level)?))
    };
    let members = body.members.into_iter().map(read).collect::<Result<_, Error>>()?;
    Ok(intent(Command::CreateNamespace { name: name.into(), members }))
}

fn set_member(
    reader: &mut Reader<'_>,
    _: &Request,
    name: &str,
    body: SetMember,
) -> Result<Intent, Error> {
    let level = body.level.map(level).transpose()?;
    if level.is_some() {
        check_not_caller(reader.context, &body.name)?;
    }
    Ok(intent(Command::SetMember { namespace: name.into(), member: body.name.into(), level }))
}

fn administrators(context: Context<'_>, _: &str) -> Result<Administrators, Error> {
    check_administrator(context.permissions).map_err(Error::Forbidden)?;
    let platform = &context.state.platform;
    let managed = platform.nodes.is_managed();
    let added = platform.namespaces.administrators().map(|it| &**it);
    let all: std::collections::BTreeSet<&str> =
        added.chain(managed.then_some(FIRST_ADMINISTRATOR)).collect();
    Ok(Administrators { administrators: all.into_iter().map(str::to_owned).collect(), managed })
}

fn remove_administrator(
    reader: &mut Reader<'_>,
    _: &Request,
    member: &str,
) -> Result<Intent, Error> {
    let rights = reader.context.permissions;
    check_administrator(rights).map_err(Error::Forbidden)?;
    if rights.principal() == Some(member) && member != FIRST_ADMINISTRATOR {
        let cause = "an administrator cannot remove itself; ask another one";
        return Err(Error::Conflict(cause.into()));
    }
    Ok(intent(Command::SetAdministrator { member: member.into(), is_administrator: false }))
}
