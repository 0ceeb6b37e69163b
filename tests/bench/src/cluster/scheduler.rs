//! An emulated scheduler that fills each offer with small tasks and acknowledges every update.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use mesolith_framework::calls;
use mesolith_framework::transport::client::Endpoint;
use mesolith_framework::transport::stream::{Events, STREAM_ID};
use protocol::media::ContentType;
use protocol::v1::framework_info::capability;
use protocol::v1::scheduler::call::{Subscribe, Type};
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::{
    CommandInfo, Environment, Filters, FrameworkInfo, Label, Labels, Offer, Resource, TaskInfo,
    TaskState, environment,
};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use crate::cluster::wire::Pipeline;

const PROTOBUF: ContentType = ContentType::Protobuf;
/// Maximum number of pipelined calls.
const CONCURRENCY: usize = 64;
/// The resources of one task.
const CPUS: f64 = 0.1;
const MEM: f64 = 32.0;

/// Returns agent resources that fit exactly `tasks` tasks.
pub(crate) fn capacity(tasks: u64) -> String {
    format!("cpus:{:.1};mem:{}", tasks as f64 * CPUS, tasks as f64 * MEM)
}

/// Counters shared by all schedulers.
#[derive(Debug)]
pub(crate) struct Progress {
    began: Instant,
    pub(crate) first_accept: OnceLock<Instant>,
    /// Tasks whose `TASK_RUNNING` is acknowledged.
    pub(crate) started: AtomicU64,
    /// Tasks whose `TASK_FINISHED` is acknowledged.
    pub(crate) ended: AtomicU64,
    /// Milliseconds from ACCEPT to `TASK_RUNNING`, for each task.
    pub(crate) waits: std::sync::Mutex<Vec<f64>>,
}

impl Default for Progress {
    fn default() -> Self {
        let (first_accept, started, ended, waits) = Default::default();
        Self { began: Instant::now(), first_accept, started, ended, waits }
    }
}

impl Progress {
    fn now_us(&self) -> u128 {
        self.began.elapsed().as_micros()
    }

    /// Measures completed task lifecycles per second for `time`.
    pub(crate) async fn rate(&self, time: Duration) -> f64 {
        let (before, began) = (self.ended.load(Ordering::Relaxed), Instant::now());
        tokio::time::sleep(time).await;
        let ended = self.ended.load(Ordering::Relaxed) - before;
        ended as f64 / began.elapsed().as_secs_f64()
    }

    /// Records a task's launch latency. Its id contains the time of the ACCEPT.
    fn running(&self, task: &str) {
        let accepted: u128 =
            task.rsplit('.').next().and_then(|it| it.parse().ok()).expect("a time");
        let wait = (self.now_us() - accepted) as f64 / 1000.0;
        self.waits.lock().expect("a lock").push(wait);
    }
}

type Counter = Option<fn(&Progress) -> &AtomicU64>;
/// A call, and the counter to increment when it is accepted.
type Step = (Call, Counter);

/// Runs a scheduler that sends its calls on `lines` connections, until the master disconnects. After `limit` tasks, it
/// tears down its framework; that requires a single connection, on which calls stay in order. It pipelines them, unlike
/// a session of the library, which would limit the load to one commit per call.
pub(crate) async fn emulate(
    address: String,
    name: String,
    (lines, limit): (usize, u64),
    progress: Arc<Progress>,
) {
    let subscribe = Some(Subscribe { framework_info: info(&name), ..Subscribe::default() });
    let subscribe = PROTOBUF.encode(&Call { subscribe, ..calls::of(Type::Subscribe) });
    let opened = Events::open(Endpoint::scheduler(address), subscribe.into(), Duration::MAX).await;
    let (leader, mut events) = opened.expect("a stream");
    let stream_id = leader.headers[STREAM_ID].to_str().expect("text");
    let (steps, waiting) = mpsc::unbounded_channel();
    let waiting = Arc::new(Mutex::new(waiting));
    // If this future is cancelled, they stop too: the master would reject their remaining calls.
    let mut callers = JoinSet::new();
    for _ in 0..lines {
        let headers = [("content-type", PROTOBUF.as_str()), (STREAM_ID, stream_id)];
        let pipe = Pipeline::open(&leader.address, &leader.path, &headers).await.expect("a master");
        callers.spawn(call(pipe, waiting.clone(), progress.clone()));
    }
    let (mut count, mut finished, mut id) = (0, 0, None);
    while let Ok(Some(event)) = events.next::<Event>().await {
        if let Some(subscribed) = event.subscribed {
            id = Some(subscribed.framework_id);
        }
        let send = |call: Call, counter: Counter| {
            let _ = steps.send((Call { framework_id: id.clone(), ..call }, counter));
        };
        for offer in event.offers.into_iter().flat_map(|offers| offers.offers) {
            if count < limit {
                send(accept_all(&offer, (&*name, &mut count, limit), &progress), None);
            }
        }
        if let Some(event::Update { status }) = event.update {
            if status.state() == TaskState::TaskRunning {
                progress.running(&status.task_id.value);
            }
            let counter: Counter = match status.state() {
                TaskState::TaskStarting => None,
                TaskState::TaskRunning => Some(|it| &it.started),
                TaskState::TaskFinished => Some(|it| &it.ended),
                _ => panic!("unexpected update: {status:?}"),
            };
            finished += u64::from(status.state() == TaskState::TaskFinished);
            send(calls::acknowledge(status).expect("an update from an agent"), counter);
            if finished == limit {
                send(calls::of(Type::Teardown), None);
            }
        }
    }
    // The responses to the last acknowledgements may arrive after the stream has ended.
    callers.detach_all();
}

/// Sends the queued calls.
async fn call(
    mut pipe: Pipeline,
    waiting: Arc<Mutex<mpsc::UnboundedReceiver<Step>>>,
    progress: Arc<Progress>,
) {
    loop {
        let mut steps = Vec::new();
        if waiting.lock().await.recv_many(&mut steps, CONCURRENCY).await == 0 {
            return;
        }
        let bodies: Vec<_> = steps.iter().map(|(call, _)| PROTOBUF.encode(call)).collect();
        if pipe.call(&bodies).await.is_none() {
            return;
        }
        for count in steps.iter().filter_map(|(_, counts)| *counts) {
            count(&progress).fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn info(name: &str) -> FrameworkInfo {
    let capabilities = [
        capability::Type::MultiRole,
        capability::Type::PartitionAware,
        capability::Type::ReservationRefinement,
    ];
    FrameworkInfo {
        user: "nobody".to_owned(),
        name: name.to_owned(),
        roles: vec![name.to_owned()],
        failover_timeout: Some(60.0),
        capabilities: calls::capabilities(capabilities),
        ..FrameworkInfo::default()
    }
}

/// Builds an ACCEPT with as many tasks as fit in the offer.
fn accept_all(
    offer: &Offer,
    (name, count, limit): (&str, &mut u64, u64),
    progress: &Progress,
) -> Call {
    progress.first_accept.get_or_init(Instant::now);
    let cpus = offer.resources.iter().filter(|resource| resource.name == "cpus");
    let cpus: f64 = cpus.filter_map(|it| it.scalar.as_ref()).map(|scalar| scalar.value).sum();
    let tasks = (0..((cpus / CPUS).round() as u64).min(limit - *count)).map(|_| {
        *count += 1;
        let id = format!("{name}.{count}.{}", progress.now_us());
        TaskInfo {
            name: name.to_owned(),
            task_id: id.as_str().into(),
            agent_id: offer.agent_id.clone(),
            resources: vec![Resource::scalar("cpus", CPUS), Resource::scalar("mem", MEM)],
            command: Some(command(name, &id)),
            labels: Some(labels(name)),
            ..TaskInfo::default()
        }
    });
    let (filters, launch) =
        (Filters { refuse_seconds: Some(0.0) }, calls::operation(tasks.collect()));
    calls::accept(vec![offer.id.clone()], vec![launch], filters)
}

/// A command with a Marathon-like environment, in which only the task id differs between tasks.
fn command(app: &str, id: &str) -> CommandInfo {
    let variables = [
        ("APP_ID", app),
        ("APP_VERSION", "2026-01-15T10:30:00.000Z"),
        ("JAVA_OPTS", "-Xms16m -Xmx24m -XX:+UseSerialGC"),
        ("LOG_LEVEL", "info"),
        ("MESOS_TASK_ID", id),
    ];
    let variables = variables.map(|(name, value)| environment::Variable {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..environment::Variable::default()
    });
    let environment = Some(Environment { variables: variables.into() });
    CommandInfo { value: Some("true".to_owned()), environment, ..CommandInfo::default() }
}

fn labels(app: &str) -> Labels {
    let labels = [("app", app), ("environment", "production"), ("team", "platform")];
    let labels =
        labels.map(|(key, value)| Label { key: key.to_owned(), value: Some(value.to_owned()) });
    Labels { labels: labels.into() }
}
