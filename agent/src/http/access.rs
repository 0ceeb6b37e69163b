//! Authenticates and authorizes HTTP requests.

use std::collections::HashSet;
use std::sync::Arc;

use agent_config::Config;
use agent_containers::container::secrets::references;
use agent_core::state::Task;
use agent_model::container_id;
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::tokens::{Claims, Tokens};
use http::{HeaderMap, StatusCode};
use protocol::access::{Action, Rights, authorization, runs_as, user_of};
use protocol::files::FileError;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::secret::Reference;
use protocol::v1::{CommandInfo, FrameworkInfo};
use protocol_server::security::Security;

use super::Api;
use super::reply::{self, Reply};
use crate::runtime::event_loop::AgentData;
use crate::runtime::modules::AgentModules;

const OWN_CONTAINERS: &str = "An executor token only allows access to the executor's nested containers, \
                              and launching them as the executor's user";

/// What an agent knows of who somebody is and what he may do.
#[derive(Debug, Default)]
pub(crate) struct Access {
    pub(super) security: Arc<Security>,
    pub(super) modules: Arc<AgentModules>,
    /// Those of executors, if they have any.
    tokens: Option<Tokens>,
    /// Whose names are proven.
    closed: Vec<Realm>,
}

/// Those who ask, as Mesos parts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Realm {
    ReadOnly,
    ReadWrite,
    Executor,
}

/// Who asks.
#[derive(Debug, Clone)]
pub(super) enum Caller {
    /// An operator, or whoever need not say.
    Operator(Rights),
    /// An executor: it has the containers in its own, and nothing else, whatever lists say.
    Executor(Claims),
}

/// What is asked for of a container.
#[derive(Debug, Clone, Copy)]
pub(super) enum Use<'a> {
    Launch(Option<&'a CommandInfo>),
    Session(Option<&'a CommandInfo>),
    Wait,
    Kill,
    Remove,
    Input,
    Output,
}

impl Access {
    /// Determines from the flags which realms require authentication.
    pub(crate) fn new(
        config: &Config,
        tokens: Option<Tokens>,
        security: Arc<Security>,
        modules: Arc<AgentModules>,
    ) -> Self {
        let flags = &config.access;
        let realms = [
            (flags.operators.authenticate_http_readonly, Realm::ReadOnly),
            (flags.operators.authenticate_http_readwrite, Realm::ReadWrite),
            (config.secrets.authenticate_http_executors, Realm::Executor),
        ];
        let closed = realms.into_iter().filter(|(is_closed, _)| *is_closed);
        Self { security, modules, tokens, closed: closed.map(|(_, realm)| realm).collect() }
    }

    async fn operator(&self, realm: Realm, principal: Option<&str>) -> Caller {
        // The executor API has no authorizable actions, and must not wait for a module.
        let acls = match &self.modules.authorizer {
            Some(authorizer) if realm != Realm::Executor => Some(authorizer.acls(principal).await),
            _ => self.security.acls(),
        };
        Caller::Operator(Rights::new(acls, principal.map(Into::into)))
    }

    async fn principal(&self, realm: Realm, headers: &HeaderMap) -> Option<String> {
        let realm = match realm {
            Realm::ReadOnly => "mesos-agent-readonly",
            Realm::ReadWrite => "mesos-agent-readwrite",
            Realm::Executor => return None,
        };
        self.modules.authenticators.authenticate(realm, headers, &self.security.credentials()).await
    }

    /// Identifies the sender of a request.
    pub(super) async fn authenticate(
        &self,
        realm: Realm,
        headers: &HeaderMap,
    ) -> Result<Caller, Box<Reply>> {
        if !self.closed.contains(&realm) {
            return Ok(self.operator(realm, None).await);
        }
        let header = authorization(headers);
        let token = header.strip_prefix("Bearer ").filter(|_| realm != Realm::ReadOnly);
        let claims = |tokens: &Tokens| tokens.read_claims(token?.trim());
        if let Some(claims) = self.tokens.as_ref().and_then(claims) {
            return Ok(Caller::Executor(claims));
        }
        if let Some(principal) = self.principal(realm, headers).await {
            return Ok(self.operator(realm, Some(&principal)).await);
        }
        let problem = if token.is_some() { ", error=\"invalid_token\"" } else { "" };
        let (basic, bearer) = match realm {
            Realm::ReadOnly => (Some("readonly"), None),
            Realm::ReadWrite => (Some("readwrite"), self.tokens.as_ref().map(|_| "readwrite")),
            Realm::Executor => (None, Some("executor")),
        };
        let basic = basic.map(|name| format!("Basic realm=\"mesos-agent-{name}\""));
        let bearer = bearer.map(|name| format!("Bearer realm=\"mesos-agent-{name}\"{problem}"));
        let challenges: Vec<_> = basic.into_iter().chain(bearer).collect();
        Err(Box::new(reply::unauthorized(&challenges.join(", "))))
    }
}

fn forbidden(why: impl Into<String>) -> Reply {
    reply::text(StatusCode::FORBIDDEN, why)
}

impl Caller {
    /// What he may do beyond the containers in his own.
    pub(super) fn rights(&self) -> Result<&Rights, Box<Reply>> {
        match self {
            Self::Operator(rights) => Ok(rights),
            Self::Executor(_) => Err(Box::new(forbidden(OWN_CONTAINERS))),
        }
    }

    /// Refuses him what he may not do to `object`, or to whatever there is.
    pub(super) fn check(&self, action: Action, object: Option<&str>) -> Result<(), Box<Reply>> {
        self.rights()?.check(action, object).map_err(|why| Box::new(forbidden(why)))
    }

    /// The same for files: those of `user`, or of anybody.
    pub(super) fn permit(&self, action: Action, user: Option<&str>) -> Result<(), FileError> {
        let Self::Operator(rights) = self else {
            return Err(FileError::Forbidden(OWN_CONTAINERS.to_owned()));
        };
        let checked = match user {
            Some(user) => rights.check(action, Some(user)),
            None => rights.check_all(action),
        };
        checked.map_err(FileError::Forbidden)
    }

    /// Refuses an executor the secrets that its framework has named neither for it nor for one of its tasks.
    pub(super) fn check_secrets(
        &self,
        api: &Api,
        launch: &LaunchContainer,
    ) -> Result<(), Box<Reply>> {
        let Self::Executor(claims) = self else { return Ok(()) };
        let wanted = references(launch.command.as_ref(), launch.container.as_ref());
        if wanted.is_empty() {
            return Ok(());
        }
        let (framework_id, executor_id) = (claims.framework.clone(), claims.executor.clone());
        let given = secrets_of(&api.known.read(), &ExecutorKey { framework_id, executor_id });
        let why = |name| format!("Secret '{name}' is not referenced by the executor or its tasks");
        let foreign = wanted.iter().find(|reference| !given.contains(reference));
        foreign.map_or(Ok(()), |foreign| Err(Box::new(forbidden(why(&foreign.name)))))
    }

    /// Refuses him what he may not do with a container, by who runs it; with a new one, also by who runs what it is to
    /// live in.
    pub(super) fn check_use(&self, api: &Api, id: &str, wanted: Use<'_>) -> Result<(), Box<Reply>> {
        let known = api.known.read();
        let host = container_id::parent(id);
        let host_user = host.map(|host| user_of_container(&known, host));
        let user = match wanted {
            Use::Launch(command) | Use::Session(command) => {
                runs_as(command, host_user.as_deref().unwrap_or_default()).to_owned()
            }
            _ => user_of_container(&known, id),
        };
        if let Self::Executor(claims) = self
            && container_id::outermost(id) == claims.container
        {
            let (framework_id, executor_id) = (claims.framework.clone(), claims.executor.clone());
            let own = user_of_executor(&known, &ExecutorKey { framework_id, executor_id });
            let allowed = match wanted {
                Use::Output => true,
                Use::Wait | Use::Kill | Use::Remove => host.is_some(),
                // root alone may become somebody else
                Use::Launch(_) | Use::Session(_) => {
                    host.is_some() && (own == user || own == "root")
                }
                Use::Input => false,
            };
            return if allowed { Ok(()) } else { Err(Box::new(forbidden(OWN_CONTAINERS))) };
        }
        let check = |action| self.check(action, Some(&user));
        let check_host = |action| self.check(action, host_user.as_deref());
        match wanted {
            Use::Launch(_) if host.is_none() => {
                check(Action::LaunchStandaloneContainers)?;
                // It would take the place of one that has ended, and one that runs may have by the time that it is launched.
                let Some(before) = known.state.guests.get(id) else { return Ok(()) };
                let user = user_of_container(&known, id);
                let checked = self.check(Action::RemoveStandaloneContainers, Some(&user));
                checked
                    .map_err(|it| if before.end.is_some() { it } else { reply::accepted().into() })
            }
            Use::Wait if host.is_none() => check(Action::WaitStandaloneContainers),
            Use::Kill if host.is_none() => check(Action::KillStandaloneContainers),
            Use::Remove if host.is_none() => check(Action::RemoveStandaloneContainers),
            Use::Launch(_) => {
                check_host(Action::LaunchNestedContainersUnderParentWithUser)?;
                check(Action::LaunchNestedContainersAsUser)
            }
            Use::Session(_) => {
                check_host(Action::LaunchNestedContainerSessionsUnderParentWithUser)?;
                check(Action::LaunchNestedContainerSessionsAsUser)
            }
            Use::Wait => check(Action::WaitNestedContainers),
            Use::Kill => check(Action::KillNestedContainers),
            Use::Remove => check(Action::RemoveNestedContainers),
            Use::Input => check(Action::AttachContainersInput),
            Use::Output => check(Action::AttachContainersOutput),
        }
    }
}

/// The secrets that a framework has named for an executor and its tasks.
fn secrets_of(known: &AgentData, key: &ExecutorKey) -> HashSet<Reference> {
    let executor = known.state.executors.get(key);
    let own = executor.map(|it| (it.info.command.as_ref(), it.info.container.as_ref()));
    let of_tasks = known.state.unfinished_of(key).flat_map(|task| {
        let health = task.health_check.as_ref().and_then(|check| check.command.as_ref());
        let general = task.check.as_ref().and_then(|check| Some(&check.command.as_ref()?.command));
        [(task.command.as_ref(), task.container.as_ref()), (health, None), (general, None)]
    });
    own.into_iter().chain(of_tasks).flat_map(|(command, info)| references(command, info)).collect()
}

/// As whom a container runs; one that is not known would run as its host does, and outside of any as root.
pub(super) fn user_of_container(known: &AgentData, id: &str) -> String {
    if let Some(guest) = known.state.guests.get(id) {
        let host = container_id::parent(id).map(|host| user_of_container(known, host));
        return runs_as(guest.launch.command.as_ref(), &host.unwrap_or_default()).to_owned();
    }
    let found = known.state.executors.iter().find_map(|(key, executor)| {
        if executor.container_id == id {
            return Some(user_of_executor(known, key));
        }
        let task = known.state.task_in(key, id)?;
        Some(user_of_task(known, &task, known.state.tasks.get(&task)?))
    });
    found.unwrap_or_else(|| {
        container_id::parent(id).map_or("root".to_owned(), |host| user_of_container(known, host))
    })
}

/// As whom a task runs, or ran: as its command says, or else as its executor does.
pub(super) fn user_of_task(known: &AgentData, key: &TaskKey, task: &Task) -> String {
    let command = task.info.as_ref().and_then(|info| info.command.as_ref());
    if let Some(user) = user_of(command) {
        return user.to_owned();
    }
    let executor_id = task.executor_id.clone().unwrap_or_default();
    user_of_executor(known, &ExecutorKey { framework_id: key.framework_id.clone(), executor_id })
}

/// As whom an executor runs, or ran: as its command says, or else as its framework does.
pub(super) fn user_of_executor(known: &AgentData, key: &ExecutorKey) -> String {
    let ended = || {
        let mut ended = known.history.executors.iter().rev();
        ended.find(|ended| ended.key == *key).map(|ended| &ended.executor)
    };
    let executor = known.state.executors.get(key).or_else(ended);
    let command = executor.and_then(|executor| executor.info.command.as_ref());
    runs_as(command, user_of_framework(known, &key.framework_id)).to_owned()
}

/// The user of a framework, be it over or not; none if it is not known.
pub(super) fn user_of_framework<'a>(known: &'a AgentData, id: &str) -> &'a str {
    let over = || known.history.frameworks.iter().rev().find(|framework| id_of(framework) == id);
    let framework = known.state.frameworks.get(id).map(|framework| &framework.0).or_else(over);
    framework.map_or("", |framework| &framework.user)
}

pub(super) fn id_of(framework: &FrameworkInfo) -> &str {
    framework.id.as_ref().map_or("", |id| &id.value)
}

#[cfg(test)]
mod tests {
    use agent_core::state::apply::apply;
    use agent_core::state::event::{Event, TaskLaunched};
    use agent_core::state::wire::Wire;
    use protocol::v1::{ExecutorInfo, TaskInfo};

    use super::*;

    /// The users that the commands of a task and its executor name, in a framework of ann's.
    fn check(own: &str, of_executor: &str, expected: &str) {
        let command = |user: &str| {
            Some(CommandInfo { user: Some(user.to_owned()), ..CommandInfo::default() })
        };
        let (id, user) = (Some("f".into()), "ann".to_owned());
        let executor_id = "e".into();
        let launched = TaskLaunched {
            index: 1,
            framework: Wire(FrameworkInfo { id, user, ..FrameworkInfo::default() }),
            task: Wire(TaskInfo { command: command(own), ..TaskInfo::default() }),
            executor: Wire(ExecutorInfo {
                executor_id,
                command: command(of_executor),
                ..ExecutorInfo::default()
            }),
            is_command: false,
            container_id: "c".to_owned(),
        };
        let mut known = AgentData::default();
        apply(&mut known.state, &Event::TaskLaunched(Box::new(launched)));
        let (key, task) = known.state.tasks.first_key_value().expect("a task");
        assert_eq!(user_of_task(&known, key, task), expected);
    }

    /// semantics 296
    #[test]
    fn a_task_runs_as_its_executor_unless_it_says_more() {
        check("cid", "bob", "cid");
        check("", "bob", "bob");
        check("", "", "ann");
    }
}
