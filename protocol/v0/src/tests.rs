//! Examples and seeded properties for pids, messages, CRAM-MD5 and the log limit.

use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use protocol::v1::scheduler::call::Type;
use protocol::v1::{TaskInfo, TaskState, TaskStatus};

use crate::messages::{self as v0, Encoded, MessageError, Named};
use crate::scheduler::Request;
use crate::{Pid, RejectionLog, cram_md5, executor, scheduler};

pub(crate) fn seeded() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(5050),
        failure_persistence: None,
        ..ProptestConfig::with_cases(512)
    }
}

/// SUBSCRIBE of user `u` and name `n`, with `force` (field 2) and the suppressed role `r` (field 3).
const SUBSCRIBE: &[u8] = b"\x10\x01\x1a\x0d\x0a\x06\x0a\x01u\x12\x01n\x10\x01\x1a\x01r";

fn legacy_messages() -> Vec<(Encoded, Type)> {
    let tasks = vec![TaskInfo::default()];
    vec![
        (v0::RegisterFramework::default().into(), Type::Subscribe),
        (v0::UnregisterFramework::default().into(), Type::Teardown),
        (v0::LaunchTasks::default().into(), Type::Decline),
        (v0::LaunchTasks { tasks, ..Default::default() }.into(), Type::Accept),
        (v0::ReviveOffers::default().into(), Type::Revive),
        (v0::KillTask::default().into(), Type::Kill),
        (v0::StatusUpdateAcknowledgement::default().into(), Type::Acknowledge),
        (v0::ReconcileTasks::default().into(), Type::Reconcile),
        (v0::ResourceRequest::default().into(), Type::Request),
        (v0::FrameworkToExecutor::default().into(), Type::Message),
    ]
}

fn update(state: TaskState, timestamp: f64) -> v0::Update {
    let status = TaskStatus { state: state.into(), ..Default::default() };
    v0::Update { status, timestamp, executor_id: Some("e".into()), ..Default::default() }
}

fn all_messages() -> Vec<Encoded> {
    let update = update(TaskState::TaskRunning, 1.0);
    let others = [
        Encoded { name: v0::CallHead::NAME, body: SUBSCRIBE.to_vec() },
        v0::RegisterExecutor::default().into(),
        v0::ReregisterExecutor { updates: vec![update.clone()], ..Default::default() }.into(),
        v0::StatusUpdate { update, pid: None }.into(),
        v0::ExecutorToFramework::default().into(),
    ];
    legacy_messages().into_iter().map(|(message, _)| message).chain(others).collect()
}

#[test]
fn subscribe_uses_the_v0_field_numbers() {
    let Ok(Request::Subscribe { call, force: true }) =
        scheduler::decode("mesos.scheduler.Call", SUBSCRIBE)
    else {
        panic!("expected a forced SUBSCRIBE");
    };
    assert_eq!(call.subscribe.expect("a body").suppressed_roles, ["r"]);
}

#[test]
fn legacy_messages_become_calls_and_need_their_required_fields() {
    for (Encoded { name, body }, expected) in legacy_messages() {
        let Ok(Request::Call(call) | Request::Subscribe { call, .. }) =
            scheduler::decode(name, &body)
        else {
            panic!("cannot decode {name}");
        };
        assert_eq!(call.r#type(), expected);
        assert!(matches!(scheduler::decode(name, b""), Err(MessageError::Malformed(_))), "{name}");
    }
    let Encoded { name, body } = v0::ReregisterFramework::default().into();
    assert!(matches!(scheduler::decode(name, &body), Err(MessageError::Invalid(_))));
}

#[test]
fn resent_updates_are_ordered_by_time_with_terminal_states_last() {
    use TaskState::{TaskFinished, TaskRunning, TaskStarting};
    let updates =
        vec![update(TaskFinished, 2.0), update(TaskRunning, 2.0), update(TaskStarting, 1.0)];
    let Encoded { name, body } = v0::ReregisterExecutor { updates, ..Default::default() }.into();
    let subscribe = executor::decode(name, &body).expect("a call").subscribe.expect("a body");
    let states: Vec<_> =
        subscribe.unacknowledged_updates.iter().map(|it| it.status.state()).collect();
    assert_eq!(states, [TaskStarting, TaskRunning, TaskFinished]);
}

#[test]
fn invalid_pids_are_rejected() {
    for text in [
        "",
        "a",
        "@h:1",
        "a@:1",
        "a@h",
        "a@h:0",
        "a@h:65536",
        "a/b@h:1",
        "a?@h:1",
        "..@h:1",
        "a\r\n@h:1",
        "a@[h]:1",
    ] {
        assert!(text.parse::<Pid>().is_err(), "{text:?}");
    }
    assert_eq!("a@[::1]:1".parse::<Pid>().expect("a pid").host(), "::1");
}

#[test]
fn cram_md5_matches_known_digests() {
    // The example of RFC 2195.
    let challenge = b"<1896.697170952@postoffice.reston.mci.net>";
    let response = cram_md5::respond("tim", "tanstaaftanstaaf", challenge);
    assert_eq!(response, "tim b913a602c7eda7a495b4e6e7334d3890");
    // A secret longer than one block, computed with Python's hmac module.
    assert_eq!(cram_md5::respond("a", &"k".repeat(65), b"c"), "a 36005a5b02131c1e858d95c80cff8893");
}

#[test]
fn the_log_counts_the_lines_it_suppresses() {
    let (log, now) = (RejectionLog::default(), Instant::now());
    assert_eq!((0..100).filter_map(|_| log.admit(now)).count(), 20);
    assert_eq!(log.admit(now + Duration::from_secs(10)), Some(80));
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn valid_pids_round_trip(id in "[a-z][a-z0-9()_-]{0,40}", host in "[a-z0-9][a-z0-9.-]{0,20}", port in 1..=u16::MAX) {
        let text = format!("{id}@{host}:{port}");
        prop_assert_eq!(text.parse::<Pid>()?.to_string(), text);
    }

    #[test]
    fn accepted_pids_cannot_alter_a_request(text in "(?s)a.{0,2}@h.?:[0-9]{1,5}") {
        if let Ok(pid) = text.parse::<Pid>() {
            prop_assert!(pid.to_string().bytes().all(|byte| byte.is_ascii_graphic() && !b"/?#%".contains(&byte)));
        }
    }

    #[test]
    fn corrupt_messages_are_rejected_or_become_valid_v1_protobuf(
        message in select(all_messages()),
        changes in vec(any::<(Index, u8)>(), 0..3),
        removed in 0_usize..3,
    ) {
        let Encoded { name, mut body } = message;
        for (index, byte) in changes {
            *index.get_mut(&mut body) = byte;
        }
        body.truncate(body.len() - removed);
        if let Ok(Request::Call(call) | Request::Subscribe { call, .. }) = scheduler::decode(name, &body) {
            protocol::pb::from_slice::<protocol::v1::scheduler::Call>(&protocol::pb::to_vec(&*call))?;
        }
        if let Ok(call) = executor::decode(name, &body) {
            protocol::pb::from_slice::<protocol::v1::executor::Call>(&protocol::pb::to_vec(&call))?;
        }
    }

    #[test]
    fn only_the_exact_response_authenticates(
        principal in "[a-z ]{1,9}", secret in ".{0,80}", index: Index, flip in 1..=u8::MAX,
    ) {
        let secret_of = |name: &str| (name == principal).then_some(secret.as_str());
        let mut response = cram_md5::respond(&principal, &secret, b"one").into_bytes();
        prop_assert_eq!(cram_md5::verify(b"one", &response, secret_of), Some(principal.as_str()));
        prop_assert_eq!(cram_md5::verify(b"two", &response, secret_of), None);
        *index.get_mut(&mut response) ^= flip;
        prop_assert_eq!(cram_md5::verify(b"one", &response, secret_of), None);
        let unknown = cram_md5::respond("UNKNOWN", "", b"one");
        prop_assert_eq!(cram_md5::verify(b"one", unknown.as_bytes(), secret_of), None);
    }
}
