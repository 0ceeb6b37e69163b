//! Compatibility tests against `agent/tests/golden/container`. Containers outlive upgrades, so a new agent must read
//! the files of old shims, and old shims must understand its commands.

use std::path::PathBuf;

use agent_model::exit::{Exit, KillReason};
use agent_model::launch::Process;
use serde_json::{Value, json};

use crate::container::spec::{ShimCommand, WindowSize};
use crate::runtime_directory::RuntimeDirectory;
use crate::switchboard::frame::Frame;

fn directory() -> RuntimeDirectory {
    RuntimeDirectory(PathBuf::from("../tests/golden/container"))
}

/// Returns whether `new` contains every value of `old`.
fn keeps(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            old.iter().all(|(name, old)| new.get(name).is_some_and(|new| keeps(old, new)))
        }
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| keeps(old, new))
        }
        _ => old == new,
    }
}

#[test]
fn an_old_spec_round_trips_without_loss() {
    let written = std::fs::read(directory().spec()).expect("a golden spec");
    let written: Value = serde_json::from_slice(&written).expect("JSON");
    let read = directory().read_spec().expect("read");
    let read = serde_json::to_value(read).expect("JSON");
    assert!(keeps(&written, &read), "{written:#}\nis read as\n{read:#}");
}

#[test]
fn records_of_old_shims_are_read() {
    let process = |pid, start_time_ticks| Some(Process { pid, start_time_ticks });
    assert_eq!(directory().claimant().expect("read"), process(8, 9));
    assert_eq!(directory().started().expect("read"), None);
    let (killed, failure) = (Some(KillReason::MaxCompletionTime), Some("f".to_owned()));
    let exit = Exit { status: Some(256), killed, failure, ..Exit::default() };
    assert_eq!(directory().exit().expect("read"), Some(exit));
    for (text, killed) in [("Ordered", KillReason::Ordered), ("Reboot", KillReason::Reboot)] {
        assert_eq!(serde_json::from_value::<KillReason>(json!(text)).expect("read"), killed);
    }
}

#[test]
fn the_records_of_a_container_that_ran_are_read_from_its_claim() {
    let ran = RuntimeDirectory(directory().0.with_file_name("container-in-one-file"));
    assert_eq!(ran.claimant().expect("read"), directory().claimant().expect("read"));
    assert_eq!(ran.started().expect("read"), Some(Process { pid: 10, start_time_ticks: 11 }));
    assert_eq!(ran.exit().expect("read"), directory().exit().expect("read"));
}

#[test]
fn commands_and_frames_keep_their_encoding() {
    let commands = [ShimCommand::Kill { grace_ms: 5 }, ShimCommand::Signal { number: 15 }];
    let expected = json!([{ "Kill": { "grace_ms": 5 } }, { "Signal": { "number": 15 } }]);
    assert_eq!(serde_json::to_value(commands).expect("JSON"), expected);
    let size = WindowSize { rows: 24, columns: 80 };
    let frames = [
        (Frame::Input("a".into()), &b"\0\x01\0\0\0a"[..]),
        (Frame::Output("a".into()), b"\x01\x01\0\0\0a"),
        (Frame::Error("a".into()), b"\x02\x01\0\0\0a"),
        (Frame::Resize(size), b"\x03\x04\0\0\0\x18\0\x50\0"),
        (Frame::Watch, b"\x04\0\0\0\0"),
    ];
    for (frame, expected) in frames {
        let mut bytes = bytes::BytesMut::new();
        frame.encode(&mut bytes);
        assert_eq!(bytes, expected, "{frame:?}");
    }
}
