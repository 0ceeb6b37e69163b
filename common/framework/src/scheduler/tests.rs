//! Tests of the callbacks against a scripted master on loopback.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use contexts::{Context, Contexts};
use futures::stream;
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use prost::Message;
use protocol::v1::scheduler::call::Type;
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::{InverseOffer, Offer, TaskInfo, TaskState, TaskStatus};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{MARKER, Scheduler, framework, run};
use crate::config::Masters;
use crate::{Config, Driver, calls};

const DEADLINE: Duration = Duration::from_secs(60);

type Reply = Response<UnsyncBoxBody<Bytes, Infallible>>;
/// A call, its `Authorization` header, and where its response goes.
type Received = (Call, String, oneshot::Sender<Reply>);

/// Launches a task on the offer `big`, and records its callbacks.
#[derive(Default)]
struct Recorder(Vec<String>);

impl Scheduler for Recorder {
    async fn offers(&mut self, driver: &Driver, offers: Vec<Offer>) -> Result<()> {
        for offer in offers {
            self.0.push(format!("offer {}", offer.id));
            if offer.id.value == "big" {
                driver.launch(
                    &offer,
                    vec![TaskInfo { task_id: "new".into(), ..TaskInfo::default() }],
                );
            }
        }
        Ok(())
    }

    async fn update(&mut self, driver: &Driver, status: &TaskStatus) -> Result<()> {
        self.0.push(format!("update {}", status.task_id));
        ensure!(status.state() != TaskState::TaskFailed, "cannot store the update");
        if status.state() == TaskState::TaskFinished {
            driver.stop();
        }
        Ok(())
    }

    fn may_stop(&mut self, _: &Driver, offer: &InverseOffer) -> bool {
        offer.id.value == "idle"
    }
}

/// A master, and the scheduler that uses it.
struct World {
    calls: UnboundedReceiver<Received>,
    events: Option<UnboundedSender<Event>>,
    token: NamedTempFile,
    scheduler: JoinHandle<Result<Vec<String>>>,
}

fn status(code: u16) -> Reply {
    Response::builder().status(code).body(Empty::new().boxed_unsync()).expect("a response")
}

async fn serve(request: Request<Incoming>, calls: UnboundedSender<Received>) -> Result<Reply> {
    if request.uri() == "/frameworks?framework_id=f" {
        let tasks = ["done", "old"].map(|id| serde_json::json!({"id": id, "state": "TASK_KILLED"}));
        let body = serde_json::json!({"frameworks": [{"completed_tasks": tasks}]}).to_string();
        return Ok(Response::new(Full::new(Bytes::from(body)).boxed_unsync()));
    }
    if request.method() == Method::GET {
        ensure!(request.uri() != "/health" || !request.headers().contains_key("authorization"));
        return Ok(status(405));
    }
    let authorization = request.headers()["authorization"].to_str()?.to_owned();
    let call = Call::decode(request.into_body().collect().await?.to_bytes())?;
    let (sender, reply) = oneshot::channel();
    ensure!(calls.send((call, authorization, sender)).is_ok());
    Ok(reply.await?)
}

impl World {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let (sender, calls) = unbounded_channel();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let sender = sender.clone();
                let service = service_fn(move |request| serve(request, sender.clone()));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
        });
        let token = NamedTempFile::new().expect("a file");
        std::fs::write(&token, "first\n").expect("written");
        let url = format!("file://{}", token.path().display());
        let variable = |name: &str| (name == "MESOLITH_TOKEN").then(|| url.clone());
        let config = Config::load(Some(&address), variable, || Ok(Contexts::default()));
        let config = config.expect("valid");
        let scheduler = tokio::spawn(async move {
            let mut recorder = Recorder::default();
            run(config, framework("test"), &mut recorder).await.map(|()| recorder.0)
        });
        Self { calls, events: None, token, scheduler }
    }

    async fn receive(&mut self, kind: Type) -> Received {
        let received =
            timeout(DEADLINE, self.calls.recv()).await.expect("in time").expect("a call");
        assert_eq!(received.0.r#type(), kind);
        received
    }

    async fn respond(&mut self, kind: Type, code: u16) -> (Call, String) {
        let (call, authorization, reply) = self.receive(kind).await;
        assert!(reply.send(status(code)).is_ok());
        (call, authorization)
    }

    /// Accepts a SUBSCRIBE, and returns its framework ID.
    async fn subscribe(&mut self) -> Option<String> {
        let (call, _, reply) = self.receive(Type::Subscribe).await;
        let (sender, mut events) = unbounded_channel::<Event>();
        let frames = stream::poll_fn(move |context| {
            events.poll_recv(context).map(|event| {
                let record = event?.encode_to_vec();
                let framed = [format!("{}\n", record.len()).into_bytes(), record].concat();
                Some(Ok::<_, Infallible>(Frame::data(Bytes::from(framed))))
            })
        });
        assert!(reply.send(Response::new(StreamBody::new(frames).boxed_unsync())).is_ok());
        self.events = Some(sender);
        let subscribed = event::Subscribed { framework_id: "f".into(), ..Default::default() };
        self.send(Event { subscribed: Some(subscribed), ..calls::event(event::Type::Subscribed) });
        call.framework_id.map(|it| it.value)
    }

    /// Accepts both reconciliations, and returns the tasks that were named.
    async fn reconcile(&mut self) -> Vec<String> {
        let (implicit, _) = self.respond(Type::Reconcile, 202).await;
        assert!(implicit.reconcile.expect("a body").tasks.is_empty());
        let (explicit, _) = self.respond(Type::Reconcile, 202).await;
        let tasks = explicit.reconcile.expect("a body").tasks.into_iter();
        tasks.map(|it| it.task_id.value).collect()
    }

    fn send(&self, event: Event) {
        assert!(self.events.as_ref().expect("a stream").send(event).is_ok());
    }

    fn offer(&self, ids: &[&str]) {
        let offers = ids.iter().map(|&id| Offer { id: id.into(), ..Offer::default() }).collect();
        self.send(Event { offers: Some(event::Offers { offers }), ..Event::default() });
    }

    /// Sends an update, which needs an acknowledgement if it is terminal.
    fn update(&self, task: &str, state: TaskState) {
        let status = TaskStatus {
            task_id: task.into(),
            state: state.into(),
            agent_id: Some("a".into()),
            uuid: state.is_terminal().then(|| vec![1; 16]),
            ..TaskStatus::default()
        };
        self.send(Event { update: Some(event::Update { status }), ..Event::default() });
    }

    async fn end(&mut self) -> Result<Vec<String>> {
        timeout(DEADLINE, &mut self.scheduler).await.expect("in time").expect("no panic")
    }
}

#[tokio::test]
async fn existing_tasks_precede_offers_and_launches_are_reconciled() {
    let mut world = World::start().await;
    assert_eq!(world.subscribe().await, None);
    assert_eq!(world.reconcile().await, [MARKER]);
    world.offer(&["big", "rescinded", "small"]);
    let rescind = Some(event::Rescind { offer_id: "rescinded".into() });
    world.send(Event { rescind, ..Event::default() });
    world.update("old", TaskState::TaskRunning);
    world.update(MARKER, TaskState::TaskUnknown);
    world.respond(Type::Accept, 202).await;
    let (decline, _) = world.respond(Type::Decline, 202).await;
    assert_eq!(calls::offer_ids(&decline), ["small".into()]);
    world.update("gone", TaskState::TaskKilled);
    let _unanswered = world.receive(Type::Acknowledge).await;

    world.events = None;
    let id = world.subscribe().await;
    world.respond(Type::Acknowledge, 202).await;
    let named = ["new", "old", MARKER].map(str::to_owned).to_vec();
    assert_eq!((id, world.reconcile().await), (Some("f".to_owned()), named));
    world.update("new", TaskState::TaskFinished);
    world.respond(Type::Acknowledge, 202).await;
    let expected =
        ["update old", "update done", "offer big", "offer small", "update gone", "update new"];
    assert_eq!(world.end().await.expect("stopped"), expected);
}

#[tokio::test]
async fn an_update_whose_callback_fails_is_not_acknowledged() {
    let mut world = World::start().await;
    world.subscribe().await;
    world.reconcile().await;
    world.update("old", TaskState::TaskFailed);
    assert_eq!(world.end().await.expect_err("failed").to_string(), "cannot store the update");
    assert!(world.calls.try_recv().is_err());
}

#[tokio::test]
async fn a_standby_waits_and_uses_the_renewed_token() {
    let mut world = World::start().await;
    assert_eq!(world.respond(Type::Subscribe, 503).await.1, "Bearer first");
    let (_, _, reply) = world.receive(Type::Subscribe).await;
    std::fs::write(&world.token, "second").expect("written");
    assert!(reply.send(status(401)).is_ok());
    assert_eq!(world.respond(Type::Subscribe, 403).await.1, "Bearer second");
    let error = world.end().await.expect_err("rejected").to_string();
    assert!(error.contains("403"), "{error}");
}

#[tokio::test]
async fn the_scheduler_decides_inverse_offers() {
    let mut world = World::start().await;
    world.subscribe().await;
    world.reconcile().await;
    let offer = |id: &str| InverseOffer { id: id.into(), ..InverseOffer::default() };
    let inverse_offers = vec![offer("busy"), offer("idle")];
    world.send(Event {
        inverse_offers: Some(event::InverseOffers { inverse_offers }),
        ..Event::default()
    });
    world.respond(Type::DeclineInverseOffers, 202).await;
    let (call, _) = world.respond(Type::AcceptInverseOffers, 202).await;
    assert_eq!(call.accept_inverse_offers.expect("a body").inverse_offer_ids, ["idle".into()]);
}

#[test]
fn a_context_serves_only_its_own_masters() {
    let context = |master: &str, public_ca: bool| Context {
        masters: vec![master.to_owned()],
        public_ca,
        token: Some(format!("token of {master}")),
        ..Context::default()
    };
    let contexts = [("tls".into(), context("a:1", true)), ("plain".into(), context("b:1", false))];
    let all = Contexts { current: Some("tls".into()), contexts: contexts.into() };
    for (masters, name, expected) in [
        (None, None, ("a:1", Some("token of a:1"), true)),
        (Some("a:1"), None, ("a:1", Some("token of a:1"), true)),
        (Some("x:1"), None, ("x:1", None, false)),
        (Some("b:1"), None, ("b:1", None, false)),
        (None, Some("plain"), ("b:1", Some("token of b:1"), false)),
    ] {
        let variable = |it: &str| name.filter(|_| it == "MESOLITH_CONTEXT").map(str::to_owned);
        let config = Config::load(masters, variable, || Ok(all.clone())).expect("valid");
        let found: String = config.masters.iter().flat_map(Masters::texts).collect();
        let token = config.endpoint.token.map(|it| it.read().expect("a value"));
        assert_eq!((&*found, token.as_deref(), config.endpoint.tls.is_some()), expected);
    }
}
