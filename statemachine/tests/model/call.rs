//! Generated calls. Their numbers select among the objects that exist when the call runs.

use proptest::collection::vec;
use proptest::prelude::*;

/// One action of a framework, operator or agent, or the passage of time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Call {
    Subscribe { roles: u8, is_aware: bool, timeout: u8 },
    Resubscribe { client_number: u8, roles: u8, suppressed: u8 },
    UpdateFramework { client_number: u8, roles: u8, suppressed: u8 },
    FrameworkDisconnect { client_number: u8, is_old: bool },
    Teardown { client_number: u8 },
    Suppress { client_number: u8, roles: u8 },
    Revive { client_number: u8, roles: u8 },
    Register { size: u8 },
    Reregister { agent: u8, tasks: u8, executors: u8, last_launch: u8 },
    AgentDisconnect { agent: u8, is_old: bool, is_silent: bool },
    Unregister { agent: u8, is_old: bool },
    Gone { agent: u8 },
    Deactivate { agent: u8 },
    Reactivate { agent: u8 },
    Drain { agent: u8, marks_gone: bool },
    Allocate { only: Option<u8> },
    Accept { client_number: u8, offers: Vec<u8>, operations: Vec<OperationChoice>, refuse: u8 },
    Decline { client_number: u8, offers: Vec<u8>, refuse: u8 },
    Kill { client_number: u8, task: u8, agent: Option<u8> },
    Report { task: u8, state: u8, ahead: Option<u8>, again: u8 },
    Acknowledge { client_number: u8, task: u8, is_other: bool },
    Reconcile { client_number: u8, tasks: Vec<(u8, Option<u8>)> },
    ShutdownExecutor { executor: u8 },
    ExecutorExits { executor: u8, is_old: bool },
    Stopped { agent: u8, framework: u8, is_old: bool },
    Limit { role: u8, limit: Option<u8>, is_forced: bool },
    Weigh { role: u8, weight: u8 },
    Operate { agent: u8, convert: Convert },
    Schedule { machines: u8, start: u8 },
    BringDown { machine: u8 },
    BringUp { machine: u8 },
    AnswerInverse { client_number: u8, agent: u8, refuse: u8 },
    Pass { how_long: u8 },
    Lead,
}

/// One operation of an ACCEPT.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OperationChoice {
    Launch(Vec<TaskChoice>),
    Group { executor: u8, tasks: Vec<TaskChoice> },
    Convert(Convert),
}

/// A task: its id, its fraction of the offered resources, and whether it names the wrong agent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TaskChoice {
    pub(crate) id: u8,
    pub(crate) part: u8,
    pub(crate) is_misplaced: bool,
}

/// A conversion of a part of the available resources.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Convert {
    Reserve { which: u8, role: u8, part: u8 },
    Unreserve { which: u8, part: u8 },
    Create { which: u8, id: u8, part: u8 },
    Destroy { which: u8 },
}

fn convert() -> impl Strategy<Value = Convert> {
    let n = any::<u8>;
    prop_oneof![
        3 => (n(), n(), n()).prop_map(|(which, role, part)| Convert::Reserve { which, role, part }),
        3 => (n(), n()).prop_map(|(which, part)| Convert::Unreserve { which, part }),
        2 => (n(), n(), n()).prop_map(|(which, id, part)| Convert::Create { which, id, part }),
        1 => n().prop_map(|which| Convert::Destroy { which }),
    ]
}

fn choice() -> impl Strategy<Value = TaskChoice> {
    (any::<u8>(), any::<u8>(), prop::bool::weighted(0.05))
        .prop_map(|(id, part, is_misplaced)| TaskChoice { id, part, is_misplaced })
}

fn operation() -> impl Strategy<Value = OperationChoice> {
    prop_oneof![
        4 => vec(choice(), 1..4).prop_map(OperationChoice::Launch),
        2 => (any::<u8>(), vec(choice(), 1..4))
            .prop_map(|(executor, tasks)| OperationChoice::Group { executor, tasks }),
        3 => convert().prop_map(OperationChoice::Convert),
    ]
}

/// Generates offer selectors, rarely none.
fn offers() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![15 => vec(any::<u8>(), 1..4), 1 => vec(any::<u8>(), 0..2)]
}

fn framework_call() -> impl Strategy<Value = Call> {
    let n = any::<u8>;
    prop_oneof![
        2 => (n(), any::<bool>(), n())
            .prop_map(|(roles, is_aware, timeout)| Call::Subscribe { roles, is_aware, timeout }),
        3 => (n(), n(), n())
            .prop_map(|(client_number, roles, suppressed)| Call::Resubscribe { client_number, roles, suppressed }),
        1 => (n(), n(), n())
            .prop_map(|(client_number, roles, suppressed)| Call::UpdateFramework { client_number, roles, suppressed }),
        1 => (n(), any::<bool>()).prop_map(|(client_number, is_old)| Call::FrameworkDisconnect { client_number, is_old }),
        1 => n().prop_map(|client_number| Call::Teardown { client_number }),
        1 => (n(), n()).prop_map(|(client_number, roles)| Call::Suppress { client_number, roles }),
        2 => (n(), n()).prop_map(|(client_number, roles)| Call::Revive { client_number, roles }),
        14 => (n(), offers(), vec(operation(), 0..4), n()).prop_map(
            |(client_number, offers, operations, refuse)| Call::Accept { client_number, offers, operations, refuse }
        ),
        3 => (n(), offers(), n())
            .prop_map(|(client_number, offers, refuse)| Call::Decline { client_number, offers, refuse }),
        2 => (n(), n(), proptest::option::weighted(0.3, n()))
            .prop_map(|(client_number, task, agent)| Call::Kill { client_number, task, agent }),
        6 => (n(), n(), prop::bool::weighted(0.1))
            .prop_map(|(client_number, task, is_other)| Call::Acknowledge { client_number, task, is_other }),
        1 => (n(), vec((n(), proptest::option::of(n())), 0..3))
            .prop_map(|(client_number, tasks)| Call::Reconcile { client_number, tasks }),
        1 => n().prop_map(|executor| Call::ShutdownExecutor { executor }),
        1 => (n(), n(), n()).prop_map(|(client_number, agent, refuse)| Call::AnswerInverse { client_number, agent, refuse }),
    ]
}

fn agent_call() -> impl Strategy<Value = Call> {
    let n = any::<u8>;
    prop_oneof![
        2 => n().prop_map(|size| Call::Register { size }),
        4 => (n(), n(), n(), n()).prop_map(
            |(agent, tasks, executors, last_launch)| Call::Reregister { agent, tasks, executors, last_launch }
        ),
        1 => (n(), prop::bool::weighted(0.2), any::<bool>()).prop_map(
            |(agent, is_old, is_silent)| Call::AgentDisconnect { agent, is_old, is_silent }
        ),
        1 => (n(), any::<bool>()).prop_map(|(agent, is_old)| Call::Unregister { agent, is_old }),
        16 => (n(), n(), proptest::option::weighted(0.2, n()), n())
            .prop_map(|(task, state, ahead, again)| Call::Report { task, state, ahead, again }),
        1 => (n(), any::<bool>())
            .prop_map(|(executor, is_old)| Call::ExecutorExits { executor, is_old }),
        2 => (n(), n(), prop::bool::weighted(0.2)).prop_map(|(agent, framework, is_old)| Call::Stopped { agent, framework, is_old }),
    ]
}

fn operator_call() -> impl Strategy<Value = Call> {
    let n = any::<u8>;
    prop_oneof![
        1 => n().prop_map(|agent| Call::Gone { agent }),
        1 => n().prop_map(|agent| Call::Deactivate { agent }),
        2 => n().prop_map(|agent| Call::Reactivate { agent }),
        2 => (n(), any::<bool>()).prop_map(|(agent, marks_gone)| Call::Drain { agent, marks_gone }),
        4 => (n(), proptest::option::weighted(0.6, n()), any::<bool>())
            .prop_map(|(role, limit, is_forced)| Call::Limit { role, limit, is_forced }),
        1 => (n(), n()).prop_map(|(role, weight)| Call::Weigh { role, weight }),
        6 => (n(), convert()).prop_map(|(agent, convert)| Call::Operate { agent, convert }),
        1 => (n(), n()).prop_map(|(machines, start)| Call::Schedule { machines, start }),
        1 => n().prop_map(|machine| Call::BringDown { machine }),
        1 => n().prop_map(|machine| Call::BringUp { machine }),
    ]
}

/// Generates any call.
pub(crate) fn call() -> impl Strategy<Value = Call> {
    prop_oneof![
        20 => framework_call(),
        18 => agent_call(),
        5 => operator_call(),
        14 => proptest::option::weighted(0.2, any::<u8>()).prop_map(|only| Call::Allocate { only }),
        3 => any::<u8>().prop_map(|how_long| Call::Pass { how_long }),
        1 => Just(Call::Lead),
    ]
}
