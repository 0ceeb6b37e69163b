//! Authenticates and authorizes HTTP requests.

use std::collections::HashSet;
use std::sync::Arc;

use agent_config::Flags;
use agent_containers::container::secrets::references;
use agent_core::state::Task;
use agent_model::container_id;
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::tokens::{CONFINED_PREFIX, Claims, Tokens};
use http::{HeaderMap, StatusCode};
use pki::{Peer, Presented};
use protocol::access::{Action, Rights, authorization, runs_as, user_of};
use protocol::files::FileError;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::secret::Reference;
use protocol::v1::{CommandInfo, FrameworkInfo};
use protocol_server::security::Security;

use super::Api;
use super::confinement::Confinement;
use super::reply::{self, Reply};
use super::stranger::Stranger;
use crate::runtime::event_loop::AgentData;
use crate::runtime::modules::AgentModules;

const OWN_CONTAINERS: &str = "An executor token only allows access to the executor's nested containers, \
                              and launching them as the executor's user";

/// The agent's authenticators and authorizer.
#[derive(Debug, Default)]
pub(crate) struct Access {
    pub(super) security: Arc<Security>,
    pub(super) modules: Arc<AgentModules>,
    /// Verifies executor tokens, if a key is configured.
    tokens: Option<Tokens>,
    /// The realms that require authentication.
    protected: Vec<Realm>,
}

/// Marks a request that arrived on the socket of confined executors.
#[derive(Debug, Clone, Copy)]
pub(super) struct ConfinedSocket;

/// The authentication realms of Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Realm {
    ReadOnly,
    ReadWrite,
    Executor,
}

/// The sender of a request.
#[derive(Debug, Clone)]
pub(super) enum Caller {
    /// An operator, or an anonymous client where authentication is not required.
    Operator(Rights),
    /// An operator whose request concerns only one executor.
    Confined(Rights, Confinement),
    /// An executor, which may access its own nested containers and nothing else, regardless of ACLs.
    Executor(Claims),
    /// Another local user, who has no permissions until [`Caller::in_container`] identifies an executor.
    Stranger(Arc<Stranger>),
}

/// An operation on a container.
#[derive(Debug, Clone, Copy)]
pub(super) enum ContainerAction<'a> {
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
        config: &Flags,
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
        let protected = realms.into_iter().filter(|(is_protected, _)| *is_protected);
        Self { security, modules, tokens, protected: protected.map(|(_, realm)| realm).collect() }
    }

    /// Requires authentication of all operators, if the agent is a node.
    pub(crate) fn with_certificates(mut self, is_node: bool) -> Self {
        self.protected.extend([Realm::ReadOnly, Realm::ReadWrite].into_iter().filter(|_| is_node));
        self
    }

    /// Identifies the sender by its certificate or else its headers. A master, which has authorized its own client, and
    /// an administrator have all permissions.
    pub(super) async fn identify(
        &self,
        realm: Realm,
        headers: &HeaderMap,
        extensions: &http::Extensions,
    ) -> Result<Caller, Box<Reply>> {
        if extensions.get::<ConfinedSocket>().is_some() {
            let claims = self.claims(realm, headers).filter(|_| realm == Realm::Executor);
            let cause = "This socket serves only /api/v1/executor, with MESOS_EXECUTOR_AUTHENTICATION_TOKEN as a bearer token";
            return claims.map(Caller::Executor).ok_or_else(|| Box::new(forbidden(cause)));
        }
        if let Some(stranger) = extensions.get::<Arc<Stranger>>() {
            return match self.claims(realm, headers) {
                Some(claims) => Ok(Caller::Executor(claims)),
                None if self.protected.contains(&realm) => Err(Box::new(stranger.reject())),
                None => Ok(Caller::Stranger(Arc::clone(stranger))),
            };
        }
        let presented = extensions.get::<Arc<Presented>>().filter(|_| realm != Realm::Executor);
        match presented.and_then(|it| it.holder(pki::now())) {
            Some(Peer::Master(_) | Peer::User(_)) => Ok(Caller::Operator(Rights::ALL)),
            Some(Peer::Agent(_)) | None => self.authenticate(realm, headers).await,
        }
    }

    /// Returns the claims of a request's executor token, if it is valid in the realm.
    fn claims(&self, realm: Realm, headers: &HeaderMap) -> Option<Claims> {
        let claims = self.tokens.as_ref()?.read_claims(bearer_token(realm, headers)?.trim())?;
        (realm == Realm::Executor || !claims.container.starts_with(CONFINED_PREFIX))
            .then_some(claims)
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
        if !self.protected.contains(&realm) {
            return Ok(self.operator(realm, None).await);
        }
        if let Some(claims) = self.claims(realm, headers) {
            return Ok(Caller::Executor(claims));
        }
        if let Some(principal) = self.principal(realm, headers).await {
            return Ok(self.operator(realm, Some(&principal)).await);
        }
        let token = bearer_token(realm, headers);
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

fn bearer_token(realm: Realm, headers: &HeaderMap) -> Option<&str> {
    authorization(headers).strip_prefix("Bearer ").filter(|_| realm != Realm::ReadOnly)
}

fn forbidden(message: impl Into<String>) -> Reply {
    reply::text(StatusCode::FORBIDDEN, message)
}

impl Caller {
    /// Applies the confinement that a master has added to a request.
    pub(super) fn confined(self, headers: &HeaderMap) -> Self {
        match (self, Confinement::of(headers)) {
            (Self::Operator(rights), Some(confinement)) => Self::Confined(rights, confinement),
            (other, _) => other,
        }
    }

    /// Identifies a stranger as the executor in a container, or rejects it. Returns any other caller unchanged.
    pub(super) async fn in_container(&self, api: &Api, id: &str) -> Result<Self, Box<Reply>> {
        let Self::Stranger(stranger) = self else { return Ok(self.clone()) };
        let claims = Box::pin(stranger.claims(api, id)).await;
        claims.map(Self::Executor).ok_or_else(|| Box::new(stranger.reject()))
    }

    /// Like [`Self::in_container`], for a call about the container `id`. A stranger in a root executor's container has
    /// dropped its privileges, and must not regain them through a nested container.
    pub(super) async fn above_container(&self, api: &Api, id: &str) -> Result<Self, Box<Reply>> {
        let outermost = container_id::outermost(id);
        if let Self::Stranger(stranger) = self {
            let user = user_of_container(&api.data.read(), outermost);
            if matches!(user.split(':').next(), Some("root" | "0")) {
                return Err(Box::new(stranger.reject()));
            }
        }
        self.in_container(api, outermost).await
    }

    /// Returns an operator's permissions. An executor has none beyond its nested containers.
    pub(super) fn rights(&self) -> Result<&Rights, Box<Reply>> {
        match self {
            Self::Operator(rights) | Self::Confined(rights, _) => Ok(rights),
            Self::Executor(_) => Err(Box::new(forbidden(OWN_CONTAINERS))),
            Self::Stranger(stranger) => Err(Box::new(stranger.reject())),
        }
    }

    /// Authorizes an action on `object`.
    pub(super) fn check(&self, action: Action, object: Option<&str>) -> Result<(), Box<Reply>> {
        self.rights()?.check(action, object).map_err(|message| Box::new(forbidden(message)))
    }

    /// Authorizes access to the files of `user`, or of all users.
    pub(super) fn permit(&self, action: Action, user: Option<&str>) -> Result<(), FileError> {
        let (Self::Operator(rights) | Self::Confined(rights, _)) = self else {
            return Err(FileError::Forbidden(OWN_CONTAINERS.to_owned()));
        };
        let checked = match user {
            Some(user) => rights.check(action, Some(user)),
            None => rights.check_all(action),
        };
        checked.map_err(FileError::Forbidden)
    }

    /// Rejects an executor's reference to a secret that neither it nor one of its tasks was launched with.
    pub(super) fn check_secrets(
        &self,
        api: &Api,
        launch: &LaunchContainer,
    ) -> Result<(), Box<Reply>> {
        let Self::Executor(claims) = self else { return Ok(()) };
        let requested = references(launch.command.as_ref(), launch.container.as_ref());
        if requested.is_empty() {
            return Ok(());
        }
        let (framework_id, executor_id) = (claims.framework.clone(), claims.executor.clone());
        let referenced = secrets_of(&api.data.read(), &ExecutorKey { framework_id, executor_id });
        let message =
            |name| format!("Secret '{name}' is not referenced by the executor or its tasks");
        let foreign = requested.iter().find(|reference| !referenced.contains(reference));
        foreign.map_or(Ok(()), |foreign| Err(Box::new(forbidden(message(&foreign.name)))))
    }

    /// Authorizes the usage of all containers, since its history does not have their users.
    pub(super) fn check_usage(&self) -> Result<(), Box<Reply>> {
        self.check(Action::GetEndpoints, Some("/containers"))?;
        let checked = self.rights()?.check_all(Action::ViewContainers);
        checked.map_err(|denial| Box::new(reply::text(StatusCode::FORBIDDEN, denial)))
    }

    /// Authorizes an operation by the container's user and, for a launch, also by its parent's user.
    pub(super) fn check_use(
        &self,
        api: &Api,
        id: &str,
        requested: ContainerAction<'_>,
    ) -> Result<(), Box<Reply>> {
        let data = api.data.read();
        if matches!(self, Self::Confined(_, it) if !it.has_container(&data, id)) {
            return Err(Box::new(reply::text(StatusCode::GONE, "The task has no such container")));
        }
        let parent = container_id::parent(id);
        let parent_user = parent.map(|parent| user_of_container(&data, parent));
        let user = match requested {
            ContainerAction::Launch(command) | ContainerAction::Session(command) => {
                let user = runs_as(command, parent_user.as_deref().unwrap_or_default());
                // Root has its privileges with any group.
                if user.starts_with("root:") { "root" } else { user }.to_owned()
            }
            _ => user_of_container(&data, id),
        };
        if let Self::Executor(claims) = self
            && container_id::outermost(id) == claims.container
        {
            let (framework_id, executor_id) = (claims.framework.clone(), claims.executor.clone());
            let own = user_of_executor(&data, &ExecutorKey { framework_id, executor_id });
            let allowed = match requested {
                ContainerAction::Output => true,
                ContainerAction::Wait | ContainerAction::Kill | ContainerAction::Remove => {
                    parent.is_some()
                }
                // Only root may switch to another user.
                ContainerAction::Launch(_) | ContainerAction::Session(_) => {
                    parent.is_some() && (own == user || own == "root")
                }
                ContainerAction::Input => false,
            };
            return if allowed { Ok(()) } else { Err(Box::new(forbidden(OWN_CONTAINERS))) };
        }
        let check = |action| self.check(action, Some(&user));
        let check_parent = |action| self.check(action, parent_user.as_deref());
        match requested {
            ContainerAction::Launch(_) if parent.is_none() => {
                check(Action::LaunchStandaloneContainers)?;
                // The launch would replace a terminated container, and a running one may have terminated by then.
                let Some(before) = data.state.client_containers.get(id) else { return Ok(()) };
                let user = user_of_container(&data, id);
                let checked = self.check(Action::RemoveStandaloneContainers, Some(&user));
                checked
                    .map_err(|it| if before.end.is_some() { it } else { reply::accepted().into() })
            }
            ContainerAction::Wait if parent.is_none() => check(Action::WaitStandaloneContainers),
            ContainerAction::Kill if parent.is_none() => check(Action::KillStandaloneContainers),
            ContainerAction::Remove if parent.is_none() => {
                check(Action::RemoveStandaloneContainers)
            }
            ContainerAction::Launch(_) => {
                check_parent(Action::LaunchNestedContainersUnderParentWithUser)?;
                check(Action::LaunchNestedContainersAsUser)
            }
            ContainerAction::Session(_) => {
                check_parent(Action::LaunchNestedContainerSessionsUnderParentWithUser)?;
                check(Action::LaunchNestedContainerSessionsAsUser)
            }
            ContainerAction::Wait => check(Action::WaitNestedContainers),
            ContainerAction::Kill => check(Action::KillNestedContainers),
            ContainerAction::Remove => check(Action::RemoveNestedContainers),
            ContainerAction::Input => check(Action::AttachContainersInput),
            ContainerAction::Output => check(Action::AttachContainersOutput),
        }
    }
}

/// Returns the secrets that an executor and its tasks reference.
fn secrets_of(data: &AgentData, key: &ExecutorKey) -> HashSet<Reference> {
    let executor = data.state.executors.get(key);
    let own = executor.map(|it| (it.info.command.as_ref(), it.info.container.as_ref()));
    let of_tasks = data.state.unfinished_of(key).flat_map(|task| {
        let health = task.health_check.as_ref().and_then(|check| check.command.as_ref());
        let general = task.check.as_ref().and_then(|check| Some(&check.command.as_ref()?.command));
        [(task.command.as_ref(), task.container.as_ref()), (health, None), (general, None)]
    });
    own.into_iter().chain(of_tasks).flat_map(|(command, info)| references(command, info)).collect()
}

/// Returns a container's user. An unknown container inherits its parent's, or is root if it has no parent.
pub(super) fn user_of_container(data: &AgentData, id: &str) -> String {
    if let Some(client) = data.state.client_containers.get(id) {
        let parent = container_id::parent(id).map(|parent| user_of_container(data, parent));
        return runs_as(client.launch.command.as_ref(), &parent.unwrap_or_default()).to_owned();
    }
    let found = data.state.executors.iter().find_map(|(key, executor)| {
        if executor.container_id == id {
            return Some(user_of_executor(data, key));
        }
        let task = data.state.task_in(key, id)?;
        Some(user_of_task(data, &task, data.state.tasks.get(&task)?))
    });
    found.unwrap_or_else(|| {
        container_id::parent(id).map_or("root".to_owned(), |parent| user_of_container(data, parent))
    })
}

/// Returns a task's user: its command's, or else its executor's.
pub(super) fn user_of_task(data: &AgentData, key: &TaskKey, task: &Task) -> String {
    let command = task.info.as_ref().and_then(|info| info.command.as_ref());
    if let Some(user) = user_of(command) {
        return user.to_owned();
    }
    let executor_id = task.executor_id.clone().unwrap_or_default();
    user_of_executor(data, &ExecutorKey { framework_id: key.framework_id.clone(), executor_id })
}

/// Returns an executor's user: its command's, or else its framework's.
pub(super) fn user_of_executor(data: &AgentData, key: &ExecutorKey) -> String {
    let ended = || {
        let mut ended = data.history.executors.iter().rev();
        ended.find(|ended| ended.key == *key).map(|ended| &ended.executor)
    };
    let executor = data.state.executors.get(key).or_else(ended);
    let command = executor.and_then(|executor| executor.info.command.as_ref());
    runs_as(command, user_of_framework(data, &key.framework_id)).to_owned()
}

/// Returns the user of an active or completed framework, or an empty string if it is unknown.
pub(super) fn user_of_framework<'a>(data: &'a AgentData, id: &str) -> &'a str {
    let completed =
        || data.history.frameworks.iter().rev().find(|framework| id_of(framework) == id);
    let framework = data.state.frameworks.get(id).map(|framework| &framework.0).or_else(completed);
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

    /// Checks a task's user, given the users of its command and its executor, in a framework that runs as ann.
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
        let mut data = AgentData::default();
        apply(&mut data.state, &Event::TaskLaunched(Box::new(launched)));
        let (key, task) = data.state.tasks.first_key_value().expect("a task");
        assert_eq!(user_of_task(&data, key, task), expected);
    }

    #[test]
    fn task_user_defaults_to_the_executor_user() {
        check("cid", "bob", "cid");
        check("", "bob", "bob");
        check("", "", "ann");
    }
}
