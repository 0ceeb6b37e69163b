//! The routes that isolate namespaces, grant directories and ports to them, and grant roles to frameworks.

use platform_state::namespaces::{Command, FrameworkGrant, ShareMode, prefix_of};
use routes::types::{self, FrameworkGrants, GrantedPorts, SharedDirectory};
use scheduler_admission::{Context, Error, Intent};

use super::Route;
use super::namespaces::{check_not_caller, intent};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::change(routes::SHARE, |_, _, name, body: SharedDirectory| {
            let mode = if body.read_only { ShareMode::ReadOnly } else { ShareMode::ReadWrite };
            Ok(set_share(name, &body.path, Some(mode)))
        }),
        Route::change(routes::UNSHARE, |_, _, name, body: SharedDirectory| {
            Ok(set_share(name, &body.path, None))
        }),
        Route::change(routes::GRANT_PORTS, |_, _, name, body| Ok(set_ports(name, body, true))),
        Route::change(routes::REVOKE_PORTS, |_, _, name, body| Ok(set_ports(name, body, false))),
        Route::action(routes::ISOLATE_NAMESPACE, |_, _, name| Ok(isolate(name, true))),
        Route::action(routes::OPEN_NAMESPACE, |_, _, name| Ok(isolate(name, false))),
        Route::get(routes::FRAMEWORK_GRANTS, |context, _| {
            let all = context.state.platform.namespaces.frameworks().iter();
            let principals = all.map(|(name, grant)| (name.to_string(), render(grant))).collect();
            Ok(FrameworkGrants { principals })
        }),
        Route::change(routes::GRANT_FRAMEWORK, |reader, _, name, body| {
            grant_framework(reader.context, name, body)
        }),
        Route::action(routes::REVOKE_FRAMEWORK, |_, _, name| {
            Ok(intent(Command::SetFrameworkGrant { principal: name.into(), grant: None }))
        }),
    ]
}

fn set_ports(name: &str, body: GrantedPorts, is_granted: bool) -> Intent {
    intent(Command::SetPortGrants {
        namespace: name.into(),
        ports: body.ports.into_iter().collect(),
        is_granted,
    })
}

fn isolate(name: &str, is_isolated: bool) -> Intent {
    intent(Command::SetIsolation { namespace: name.into(), is_isolated })
}

fn set_share(name: &str, path: &str, mode: Option<ShareMode>) -> Intent {
    let path = path.trim_end_matches('/').into();
    intent(Command::SetShare { namespace: name.into(), path, mode })
}

fn grant_framework(
    context: Context<'_>,
    name: &str,
    body: types::FrameworkGrant,
) -> Result<Intent, Error> {
    check_not_caller(context, name)?;
    protocol::role::validate(&body.role)
        .map_err(|error| Error::invalid("/role", error.to_string()))?;
    if prefix_of(&body.role) == "marathon" {
        let cause =
            "has the volumes of the built-in scheduler's services; choose another with --role";
        return Err(Error::invalid("/role", cause));
    }
    let grant = FrameworkGrant {
        role: body.role.into(),
        users: body.users.into_iter().map(Into::into).collect(),
        allows_plaintext: body.allow_plaintext,
    };
    Ok(intent(Command::SetFrameworkGrant { principal: name.into(), grant: Some(grant) }))
}

fn render(grant: &FrameworkGrant) -> types::FrameworkGrant {
    types::FrameworkGrant {
        role: grant.role.to_string(),
        users: grant.users.iter().map(ToString::to_string).collect(),
        allow_plaintext: grant.allows_plaintext,
    }
}
