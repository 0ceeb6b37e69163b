//! Tests of the three APIs on a cluster's state machine.

mod availability;
mod changes;
mod checkouts;
mod checks;
mod chronos;
mod chronos_tasks;
mod conditions;
mod data;
mod differences;
mod failover;
mod frameworks;
mod identity;
mod images;
mod kept_copies;
mod launch_message;
mod launchable;
mod marathon;
mod marathon_clients;
mod marathon_tasks;
mod members;
mod namespaces;
mod operations;
mod origins;
mod plans;
mod projects;
mod reasons;
mod releases;
mod removals;
mod restores;
mod restrictions;
mod runs;
mod scaling;
mod secrets;
mod slots;
mod stored;
mod typed;
mod undo;
mod volumes;

use protocol::access::Rights;
use scheduler_admission::json::Fields;
use scheduler_core::model::{Receipt, Reply};
use scheduler_core::services::{self, Rejection};
use scheduler_core::testing::{Harness, TestHost, path};
use scheduler_core::{Host, Launch, Scheduler, State, View, jobs};
use serde_json::Value;
use statemachine::resources::Resources;

use crate::{Api, Call, Context, HeldPorts, Options, Prepared, Request, Response, Transaction};

const AGENT: &str = "cpus:8;mem:8192;disk:4096;ports:[31000-31099]";

/// A client of one API.
struct Client {
    api: Api,
    harness: Harness,
    permissions: Rights,
    options: Options,
    ports: HeldPorts,
    /// The idempotency key of the following requests.
    key: Option<&'static str>,
    /// The headers of the following requests.
    headers: Vec<(&'static str, String)>,
}

impl Transaction for (&mut Scheduler, &mut TestHost) {
    fn states(&self) -> (&State, View<'_>) {
        (self.0.state(), self.1.view())
    }

    fn decide(&mut self, command: &services::Command) -> Result<Reply, Rejection> {
        self.0.decide(self.1, command)
    }

    fn decide_jobs(&mut self, command: &jobs::Command) -> Result<(), Rejection> {
        self.0.decide_jobs(self.1, command)
    }

    fn remember(&mut self, receipt: Receipt) {
        self.0.remember(self.1, receipt);
    }
}

fn request(line: &str) -> Request {
    let (method, target) = line.split_once(' ').expect("a method and a path");
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let query = query.split('&').filter_map(|it| it.split_once('='));
    let query = query.map(|(key, value)| (key.into(), value.into())).collect();
    Request { method: method.into(), path: path.into(), query, ..Request::default() }
}

fn error_paths(body: &Value) -> Vec<&str> {
    body["details"].items().iter().map(|it| it["path"].text()).collect()
}

impl Client {
    fn new(api: Api) -> Self {
        let harness = Harness::new(&[AGENT; 2]);
        let (options, ports) = Default::default();
        Self {
            api,
            harness,
            permissions: Rights::ALL,
            options,
            ports,
            key: None,
            headers: Vec::new(),
        }
    }

    fn request(&self, line: &str) -> Request {
        Request { headers: self.headers.clone(), ..request(line) }
    }

    fn context(&self) -> Context<'_> {
        let (state, view) = (self.harness.state(), self.harness.host.view());
        Context {
            state,
            view,
            permissions: &self.permissions,
            options: &self.options,
            failing_requests: None,
            progress: None,
        }
    }

    fn prepare(&self, line: &str, body: &Value) -> Result<Box<Prepared>, Response> {
        let (body, key) = (body.to_string(), self.key.map(Into::into));
        let call = Call { api: self.api, request: self.request(line), body: body.as_bytes(), key };
        crate::prepare(self.context(), call, &self.ports)
    }

    /// Returns `None` if the request must be prepared again.
    fn decide(&mut self, prepared: Prepared) -> Option<Response> {
        let decided =
            self.harness.commit(|scheduler, host| prepared.decide(&mut (scheduler, host)));
        (!decided.is_outdated()).then(|| decided.respond(self.context()))
    }

    #[expect(clippy::needless_pass_by_value, reason = "callers pass `json!`")]
    fn send(&mut self, line: &str, body: Value) -> (u16, Value) {
        let response = if line.starts_with("GET") {
            crate::read(self.context(), self.api, self.request(line))
        } else {
            self.prepare(line, &body).map_or_else(|it| it, |it| self.decide(*it).expect("current"))
        };
        (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
    }

    /// Sends a request that must succeed, and lets its deployment finish.
    #[track_caller]
    fn apply(&mut self, line: &str, body: Value) -> Value {
        let (status, body) = self.send(line, body);
        assert!(status < 300, "{line}: {status} {body}");
        self.harness.run(8, |_| ());
        body
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        let (status, body) = self.send(&format!("GET {path}"), Value::Null);
        assert_eq!(status, 200, "{body}");
        body
    }

    fn task_ids(&self) -> Vec<Value> {
        self.harness.state().owners.keys().map(|it| (&**it).into()).collect()
    }

    /// Renders the first instance of a service.
    fn operation(&self, id: &str) -> Value {
        serde_json::from_slice(&protocol::json::to_vec(&self.render(id))).expect("JSON")
    }

    fn render(&self, id: &str) -> protocol::v1::offer::Operation {
        let service = &self.harness.state().services[&path(id)];
        let instance = &self.harness.instances(id)[0];
        let none = vec![Resources::default(); instance.tasks.len()];
        let launch = Launch {
            framework: self.harness.state().framework.expect("subscribed"),
            substitute_user: self.context().view.substitute_user(self.harness.state().framework),
            author: service.author_of(&service.current),
            service: &service.id,
            namespace_created: None,
            version: &service.current,
            instance,
            generations: &std::collections::BTreeMap::new(),
            group_volumes: &std::collections::BTreeMap::new(),
            tasks: &none,
            executor: service.current.spec.needs.executor.map(|_| &none[0]),
        };
        scheduler_render::instance(self.harness.cluster(), &launch, |_| Vec::new())
    }
}
