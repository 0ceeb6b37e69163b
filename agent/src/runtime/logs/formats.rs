//! Encodes lines for receivers: as OTLP in JSON, or as syslog messages (RFC 5424).

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use task_logs::api::{Entry, Stream};
use task_logs::layout::namespace_of;
use task_usage::names::short_name;

/// The priorities `daemon.info` and `daemon.err`.
const INFO: u8 = 30;
const ERROR: u8 = 27;

/// One line of an entry.
pub(super) struct Line<'a> {
    pub(super) entry: &'a Entry,
    /// Its position in the entry.
    pub(super) number: u64,
    pub(super) text: &'a str,
}

/// Encodes an `ExportLogsServiceRequest`.
pub(super) fn otlp(lines: &[Line<'_>], hostname: &str) -> String {
    let attribute = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let record = |line: &Line<'_>| {
        // Stores sort by time, and some drop a line that has the time and text of another.
        let time = line.entry.time.saturating_mul(1000).saturating_add(line.number);
        json!({
            "timeUnixNano": time.to_string(),
            "body": {"stringValue": line.text},
            "attributes": [attribute("log.iostream", line.entry.stream.name())],
        })
    };
    let groups = lines.chunk_by(|one, other| {
        one.entry.task == other.entry.task && one.entry.workload == other.entry.workload
    });
    let resources = groups.map(|lines| {
        let Entry { task, workload, .. } = lines[0].entry;
        let instance = short_name(task);
        let all = [
            ("service.name", workload.trim_start_matches('/')),
            ("service.namespace", namespace_of(workload).unwrap_or_default()),
            ("service.instance.id", instance.as_str()),
            ("host.name", hostname),
            ("mesolith.task.id", task.as_str()),
        ];
        let known = all.into_iter().filter(|(_, value)| !value.is_empty());
        let attributes: Value = known.map(|(key, value)| attribute(key, value)).collect();
        let records = lines.iter().map(|line| record(line).to_string()).collect::<Vec<_>>().join(",");
        format!(r#"{{"resource":{{"attributes":{attributes}}},"scopeLogs":[{{"logRecords":[{records}]}}]}}"#)
    });
    format!(r#"{{"resourceLogs":[{}]}}"#, resources.collect::<Vec<_>>().join(","))
}

/// Encodes a message whose `APP-NAME` is the workload, `PROCID` the instance and `MSGID` the stream.
pub(super) fn syslog(line: &Line<'_>, hostname: &str) -> String {
    let Entry { time, stream, task, workload, .. } = line.entry;
    let field = |text: &str, length| {
        let text: String = text.chars().filter(char::is_ascii_graphic).take(length).collect();
        if text.is_empty() { "-".to_owned() } else { text }
    };
    let time = UNIX_EPOCH + Duration::from_micros(task_logs::api::TIME_MAX.min(*time));
    format!(
        "<{}>1 {} {} {} {} {} - {}",
        if matches!(stream, Stream::Stderr | Stream::Error) { ERROR } else { INFO },
        humantime::format_rfc3339_micros(time),
        field(hostname, 255),
        // Receivers put it into file names, and end a program's name at a slash.
        field(&workload.trim_start_matches('/').replace('/', "_"), 48),
        field(&short_name(task), 128),
        stream.name(),
        line.text
    )
}
