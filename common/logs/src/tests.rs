//! Writes logs to a directory, and reads them as a master would.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, SystemTime};

use crate::api::{Entry, Page, Query, Stream};
use crate::layout::{Log, SEGMENT_BYTES, segment, segments};
use crate::merge::Cursor;
use crate::read::Request;
use crate::retention::{expire, shrink, size};
use crate::write::{LINE_BYTES_MAX, Recorder, Target, Writer};

struct Host(tempfile::TempDir);

impl Host {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    fn log(&self, workload: &str) -> Log {
        Log::of(self.0.path(), "f", workload, Stream::Stdout)
    }

    fn target(&self, workload: &str) -> Target {
        Target { directory: self.log(workload).directory, bytes_max: 4 * SEGMENT_BYTES }
    }

    fn recorder(&self, workload: &str, task: &str) -> Recorder {
        Recorder::new(self.target(workload), Stream::Stdout, task.into())
    }

    fn append(&self, workload: &str, time: u64, task: &str, text: &str) {
        let mut writer = Writer::new(self.target(workload));
        writer.append(Stream::Stdout, &[(time, task, text.as_bytes())]).expect("written");
    }

    /// Returns the lines of all pages, and the missed bytes.
    fn follow(&self, mut request: Request, cursor: &mut Cursor) -> (Vec<String>, u64) {
        let (mut lines, mut missed) = (Vec::new(), 0);
        loop {
            let mut page = Page::default();
            request.positions = cursor.agents.get(&0).cloned().flatten().unwrap_or_default();
            cursor.advance([(0, request.read(self.0.path()).expect("read"))].into(), &mut page);
            lines.extend(page.entries.iter().flat_map(Entry::lines).map(str::to_owned));
            missed += page.missed_bytes;
            if !page.has_more {
                return (lines, missed);
            }
        }
    }

    fn lines(&self, change: impl FnOnce(&mut Request)) -> Vec<String> {
        let mut request = everything();
        change(&mut request);
        self.follow(request, &mut Cursor::default()).0
    }
}

fn everything() -> Request {
    let query = Query { workloads: vec!["/".into(), "*".into()], ..Query::default() };
    Request { framework: "f".into(), query, bytes_max: 1 << 20, ..Request::default() }
}

fn megabytes(count: usize) -> Vec<u8> {
    format!("{:1023}\n", "").repeat(count << 10).into_bytes()
}

#[test]
fn concurrent_writers_keep_their_lines_whole_and_in_order() {
    let host = Host::new();
    let text = |task| {
        (0..5000).fold(String::new(), |mut text, number| {
            writeln!(text, "{task}{number:150}").expect("written");
            text
        })
    };
    std::thread::scope(|scope| {
        for task in ["a", "b", "c"] {
            let (mut recorder, text) = (host.recorder("/web", task), text(task));
            scope.spawn(move || text.as_bytes().chunks(999).for_each(|it| recorder.write(it)));
        }
    });
    let lines = host.lines(|_| ());
    for task in ["a", "b", "c"] {
        assert!(lines.iter().filter(|line| line.starts_with(task)).eq(text(task).lines()));
    }
}

#[test]
fn long_and_binary_lines_become_text() {
    let (host, long) = (Host::new(), "€".repeat(LINE_BYTES_MAX / 2));
    let exact = "x".repeat(LINE_BYTES_MAX);
    host.recorder("/web", "a").write(format!("{exact}\n{long}\n").as_bytes());
    host.recorder("/web", "a").write(b"\xff1 stdout 2 b\nx");
    let lines = host.lines(|_| ());
    assert!(lines[0] == exact && lines[1..3].concat() == long);
    assert_eq!(lines[3..], ["\u{fffd}1 stdout 2 b", "x"]);
}

#[test]
fn a_torn_block_loses_only_itself() {
    let host = Host::new();
    host.append("/web", 1, "a", "kept\n");
    let directory = host.log("/web").directory;
    let path = segment(&directory, segments(&directory).expect("listed")[0]);
    let block = fs::read(&path).expect("read");
    for length in 0..block.len() {
        fs::write(&path, [&block, &block[..length]].concat()).expect("written");
        let mut cursor = Cursor::default();
        assert_eq!(host.follow(everything(), &mut cursor).0, ["kept"]);
        host.append("/web", 2, "a", "next\n");
        assert_eq!(host.follow(everything(), &mut cursor).0, ["next"]);
    }
}

#[test]
fn pages_of_any_size_merge_by_time_and_survive_a_clock_change() {
    let host = Host::new();
    for (workload, time) in [("/a", 1), ("/a", 5), ("/a", 2), ("/a", 7), ("b", 3), ("b", 6)] {
        host.append(workload, time, "t", &format!("{time}\n"));
    }
    for bytes in [0, 300, 600, 5000] {
        assert_eq!(host.lines(|it| it.bytes_max = bytes).concat(), "135267", "{bytes}");
    }
}

#[test]
fn queries_select_lines() {
    let host = Host::new();
    host.append("/shop/web", 1, "old", "a\nb\n");
    host.append("/shop/web", 2, "new", "c\nd\n");
    host.append("/shop", 3, "root", "e\n");
    host.append("shop.sum", 4, "ct~1~0~shop.sum~7.2", "f\n");
    let check = |change: fn(&mut Request), expected: &str| {
        assert_eq!(host.lines(change).concat(), expected);
    };
    check(|it| (it.query.since, it.query.until) = (Some(2), Some(3)), "cde");
    check(|it| it.query.grep = Some("(?i)C".into()), "c");
    check(|it| it.query.grep = Some(r"\.".into()), "");
    check(|it| it.query.grep = Some("b".into()), "b");
    check(|it| it.query.grep = Some("(?i)^[AD]$".into()), "ad");
    check(|it| (it.query.run, it.query.index) = (Some(7), Some(2)), "f");
    check(|it| (it.query.workloads, it.query.tail) = (vec!["/shop/".into()], Some(3)), "bcd");
    check(
        |it| (it.query.tasks, it.query.tail) = (Some(["old".into(), "new".into()].into()), Some(1)),
        "bd",
    );
    check(|it| it.namespaces = Some([("shop".into(), 2)].into()), "cdf");
    check(|it| it.framework = "other".into(), "");
}

#[test]
fn a_talkative_workload_loses_only_its_own_lines() {
    let (host, mut cursor) = (Host::new(), Cursor::default());
    host.append("/quiet", 1, "a", "crash\n");
    host.append("/loud", 2, "b", "first\n");
    assert_eq!(host.follow(everything(), &mut cursor).1, 0);
    host.recorder("/loud", "b").write(&megabytes(8));
    assert!(size(&host.log("/loud")) <= 4 * SEGMENT_BYTES);
    assert!(host.follow(everything(), &mut cursor).1 >= 4 * SEGMENT_BYTES);
    let logs = Log::all(host.0.path()).expect("listed");
    assert_eq!(shrink(&logs, SEGMENT_BYTES, 0).1, ["/loud"].into());
    assert_eq!(shrink(&logs, u64::MAX, 1).1, ["/loud"].into());
    assert_eq!(host.lines(|_| ())[0], "crash");
}

#[test]
fn readers_learn_of_every_deletion_in_their_period() {
    let (host, mut cursor) = (Host::new(), Cursor::default());
    let is_incomplete = |since, tail| {
        let mut request = everything();
        (request.query.since, request.query.tail) = (since, tail);
        request.read(host.0.path()).expect("read")[0].deleted_until.is_some()
    };
    host.append("/web", 1, "a", "first\n");
    assert!(!is_incomplete(None, None));
    host.recorder("/web", "a").write(&megabytes(8));
    assert!(is_incomplete(None, None) && is_incomplete(Some(1), Some(10_000)));
    assert!(!is_incomplete(None, Some(1)) && !is_incomplete(Some(crate::now()), None));
    host.follow(everything(), &mut cursor);
    host.append("/web", 2, "a", "unread\n");
    shrink(&[host.log("/web")], u64::MAX, 0);
    assert!(is_incomplete(None, Some(1)));
    assert!((1..100).contains(&host.follow(everything(), &mut cursor).1));
    host.append("/web", 3, "a", "next\n");
    assert_eq!(host.follow(everything(), &mut cursor), (vec!["next".into()], 0));
}

#[test]
fn a_writer_continues_after_expiry_and_reports_lost_lines() {
    let host = Host::new();
    let (mut recorder, log) = (host.recorder("/web", "a"), host.log("/web"));
    recorder.write(b"old\n");
    expire(&log, SystemTime::UNIX_EPOCH).expect("checked");
    assert_eq!(host.lines(|_| ()), ["old"]);
    expire(&log, SystemTime::now() + Duration::from_secs(1)).expect("deleted");
    fs::write(&log.directory, "").expect("a file in its place");
    recorder.write(b"lost\nlost\n");
    fs::remove_file(&log.directory).expect("removed");
    recorder.write(b"new\n");
    let lines = host.lines(|_| ());
    assert!(lines[0].starts_with("mesolith: cannot store 2 lines") && lines[1..] == ["new"]);
}

#[test]
fn the_log_of_a_namespaces_framework_is_read_like_a_services_whatever_its_id() {
    let host = Host::new();
    host.append("/shop/framework:dask", 10, "worker", "own\n");
    host.append("/bank/framework:dask", 20, "worker", "foreign\n");
    let read = |created| {
        host.lines(|request| {
            request.framework = "another".into();
            request.namespaces = Some([("shop".to_owned(), created)].into());
        })
    };
    assert_eq!([read(10), read(11)], [vec!["own"], vec![]]);
}
