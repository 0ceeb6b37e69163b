//! Golden test of the checkpoint format. `tests/golden/checkpoint.txt` has one line per example, with the event's name
//! and original bytes. Both are append-only; `UPDATE_GOLDEN=1 cargo test -p agent --lib checkpoint::tests` adds lines
//! for new examples.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;

use agent_core::state::event::{
    ClientContainerChange, Event, GroupLaunched, GroupedTask, TaskLaunched,
};
use agent_core::state::wire::Wire;
use agent_core::state::{ClientContainer, Executor, Identity, State, Task};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::volume::{DiskSource, Volume};
use protocol::v1;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::agent::response::WaitContainer;

const GOLDEN: &str = "tests/golden/checkpoint.txt";

fn text(text: &str) -> String {
    text.to_owned()
}

fn framework() -> Wire<v1::FrameworkInfo> {
    let id = Some("F".into());
    Wire(v1::FrameworkInfo { user: text("u"), name: text("n"), id, ..Default::default() })
}

fn executor() -> Wire<v1::ExecutorInfo> {
    Wire(v1::ExecutorInfo { executor_id: "e".into(), ..Default::default() })
}

fn task() -> Wire<v1::TaskInfo> {
    let resources = vec![v1::Resource::scalar("cpus", 0.5)];
    Wire(v1::TaskInfo { name: text("n"), task_id: "t".into(), resources, ..Default::default() })
}

fn status() -> Wire<v1::TaskStatus> {
    let state = v1::TaskState::TaskRunning.into();
    Wire(v1::TaskStatus { task_id: "t".into(), state, ..Default::default() })
}

fn agent() -> Wire<v1::AgentInfo> {
    Wire(v1::AgentInfo { hostname: text("h"), ..Default::default() })
}

fn launch() -> Wire<LaunchContainer> {
    Wire(LaunchContainer { container_id: "g".into(), ..Default::default() })
}

fn end() -> Wire<WaitContainer> {
    Wire(WaitContainer { exit_status: Some(9), ..Default::default() })
}

fn executor_key() -> ExecutorKey {
    ExecutorKey { framework_id: text("F"), executor_id: text("e") }
}

fn task_key() -> TaskKey {
    TaskKey { framework_id: text("F"), task_id: text("t") }
}

fn state() -> State {
    let stored = Executor {
        info: executor(),
        is_command: true,
        container_id: text("c"),
        tasks: BTreeSet::from([text("t")]),
        is_shut_down: true,
        has_ended: true,
        containers: BTreeMap::from([(text("t"), text("c.d"))]),
        preempted: BTreeSet::from([text("c.d")]),
        is_silent: false,
    };
    let launched = Task {
        info: Some(task()),
        launch_order: 2,
        executor_id: Some(text("e")),
        is_command: true,
        group: Some(3),
        is_doomed: true,
        failures: 0,
        statuses: vec![status()],
        unacknowledged: VecDeque::from([status()]).into(),
    };
    let client = ClientContainer { launch: launch(), is_session: true, end: Some(end()) };
    State {
        identity: Some(Identity { cluster_id: text("cl"), agent_id: text("a") }),
        is_gone: true,
        term: 1,
        boot_id: text("b"),
        info: Some(agent()),
        taken: Some(agent()),
        last_launch_index: 4,
        last_launches: BTreeSet::from([task_key()]),
        launch_count: 5,
        last_directive_index: 6,
        total: vec![Wire(v1::Resource::scalar("mem", 64.0))],
        renewed: Vec::new(),
        frameworks: BTreeMap::from([(text("F"), framework())]),
        executors: BTreeMap::from([(executor_key(), stored)]),
        tasks: BTreeMap::from([(task_key(), launched)]),
        client_containers: BTreeMap::from([(text("c.g"), client)]),
    }
}

fn launches() -> Vec<Event> {
    let (framework, executor, container_id) = (framework(), executor(), text("c"));
    let grouped = GroupedTask { task: task(), container_id: Some(text("c.d")) };
    vec![
        Event::TaskLaunched(Box::new(TaskLaunched {
            index: 1,
            framework: framework.clone(),
            task: task(),
            executor: executor.clone(),
            is_command: true,
            container_id: container_id.clone(),
        })),
        Event::GroupLaunched(Box::new(GroupLaunched {
            index: 2,
            framework: framework.clone(),
            executor,
            container_id,
            tasks: vec![grouped],
        })),
        Event::LaunchRefused { index: 3, framework, task: task_key() },
    ]
}

fn changes() -> Vec<Event> {
    let (executor, framework_id, task_id) = (executor_key(), text("F"), text("t"));
    let container_id = text("c");
    vec![
        Event::ContainerReplaced {
            executor: executor.clone(),
            container_id: container_id.clone(),
            task_id: Some(task_id.clone()),
        },
        Event::TaskContainerEnded { executor: executor.clone(), task_id: task_id.clone() },
        Event::GroupDoomed { executor: executor.clone(), group: 4 },
        Event::UpdateStored { framework_id: framework_id.clone(), status: status() },
        Event::UpdateAcknowledged { framework_id: framework_id.clone(), task_id },
        Event::ContainerPreempted { executor: executor.clone(), container_id },
        Event::ExecutorEnded { executor: executor.clone() },
        Event::ExecutorShutDown { executor, directive_index: 5 },
        Event::FrameworkShutDown { framework_id, directive_index: 6 },
        Event::FrameworkChanged { framework: framework() },
        Event::ResourcesChanged {
            total: vec![Wire(v1::Resource::scalar("mem", 64.0))],
            directive_index: 7,
            renewed: Vec::new(),
        },
    ]
}

fn examples() -> Vec<Event> {
    let client = |change| Event::Guest { container_id: text("c.g"), change };
    let volume = Volume { role: text("r"), id: text("v"), disk: DiskSource::Whole("/d".into()) };
    let initial = [
        Event::Started { boot_id: text("b"), info: agent() },
        Event::Welcomed { cluster_id: text("cl"), agent_id: text("a"), term: 1 },
    ];
    let others = [
        client(ClientContainerChange::Launched { launch: Box::new(launch()), is_session: true }),
        client(ClientContainerChange::Ended(end())),
        client(ClientContainerChange::Removed),
        Event::Unregistered,
        Event::Gone,
        Event::Compacted(Box::new(state())),
        Event::LaunchPassed { index: 3, task: task_key() },
        Event::VolumesDestroyed { volumes: BTreeSet::from([volume]) },
    ];
    initial.into_iter().chain(launches()).chain(changes()).chain(others).collect()
}

fn name(event: &Event) -> String {
    format!("{event:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

fn line(event: &Event) -> String {
    let bytes = rmp_serde::to_vec_named(event).expect("encoded");
    bytes.iter().fold(format!("{} ", name(event)), |mut line, byte| {
        let _ = write!(line, "{byte:02x}");
        line
    })
}

fn decode(hex: &str) -> Event {
    let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(digits).collect();
    rmp_serde::from_slice(&bytes).expect("a golden event is read")
}

#[test]
fn every_kind_has_an_example() {
    let error = serde_json::from_str::<Event>("\"none\"").expect_err("no such event").to_string();
    let all: BTreeSet<_> = error.split('`').skip(3).step_by(2).map(str::to_owned).collect();
    assert_eq!(examples().iter().map(name).collect::<BTreeSet<_>>(), all);
}

#[test]
fn golden_events_decode_unchanged() {
    let mut golden = std::fs::read_to_string(GOLDEN).unwrap_or_default();
    let examples = examples();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        for event in examples.iter().skip(golden.lines().count()) {
            golden.push_str(&line(event));
            golden.push('\n');
        }
        std::fs::write(GOLDEN, &golden).expect("written");
    }
    assert_eq!(golden.lines().count(), examples.len(), "run this again with UPDATE_GOLDEN=1");
    for (line, event) in golden.lines().zip(examples) {
        let (name, hex) = line.split_once(' ').expect("a name and bytes");
        assert_eq!(decode(hex), event, "{name}");
    }
}
