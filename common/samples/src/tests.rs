//! Writes histories with an emulated clock, and queries them as a master does.

use std::fs;
use std::path::{Path, PathBuf};

use crate::api::{Grouping, Query, Series};
use crate::frame::{Frame, INTERVAL_MS, Key, PERIOD_MS, Totals};
use crate::store::{BYTES_MAX, Store};
use crate::table::{Scope, Selection, Table};

const DAY_MS: u64 = 86_400_000;
const START: u64 = 20_000 * DAY_MS;
const FRAMEWORK: &str = "0199c1f2-7a10-7000-8000-1c2d3e3f2a91-0000";

fn instance(service: &str, number: u64) -> Key {
    Key::of_executor(FRAMEWORK, &format!("{service}.instance-{number:036}._app.1"))
}

/// Returns a frame in which each instance uses half a core and a gigabyte, and has one OOM kill.
fn frame(start: u64, length: u64, keys: impl IntoIterator<Item = Key>) -> Frame {
    let seconds = length / 1000;
    let totals = Totals {
        seconds,
        cpu_ms: length / 2,
        memory_kb_seconds: seconds << 20,
        memory_peak_kb: 1 << 20,
        memory_limit_mb: 2048,
        disk_seconds: seconds,
        disk_kb_seconds: seconds << 20,
        oom_kills: 1,
        ..Totals::default()
    };
    Frame { start, end: start + length, rows: keys.into_iter().map(|it| (it, totals)).collect() }
}

fn selection(name: &str, length: u64, points: u64, by: Grouping) -> Selection {
    let query = Query {
        name: name.into(),
        since: START,
        until: START + length,
        points,
        by,
        ..Query::default()
    };
    Selection { framework: FRAMEWORK.into(), ..Selection::new(&query) }
}

fn read(store: &Store, selection: &Selection) -> Vec<Series> {
    store.read(selection, &Frame::default()).expect("readable").into_series()
}

fn kills(series: &[Series]) -> u64 {
    series.iter().flat_map(|it| &it.samples).map(|it| it.oom_kills).sum()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let tiers = ["10s", "5m"].into_iter().flat_map(|it| fs::read_dir(directory.join(it)));
    tiers.flatten().flatten().map(|it| it.path()).collect()
}

fn size(directory: &Path) -> u64 {
    files(directory).iter().flat_map(fs::metadata).map(|it| it.len()).sum()
}

#[test]
fn every_frame_counts_once_at_any_step_despite_restarts_and_pruning() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::new(directory.path(), 400 << 10);
    let mut writer = store.writer();
    for tick in 0..1500 {
        if tick % 77 == 0 {
            writer = store.writer();
        }
        // One instance is replaced again and again.
        let keys = [instance("web", 0), instance("web", 1 + tick / 7)];
        writer.append(&frame(START + tick * INTERVAL_MS, INTERVAL_MS, keys)).expect("written");
    }
    assert!(!directory.path().join(format!("10s/{START}")).exists());
    for points in [1, 7, 120, 1000] {
        let series = read(&store, &selection("web", 1500 * INTERVAL_MS, points, Grouping::Total));
        assert_eq!(kills(&series), 3000, "{points}");
        assert!(series[0].samples.len() as u64 <= points);
        for sample in &series[0].samples {
            assert_eq!((sample.cpus, sample.memory_bytes), (Some(1.0), Some(2 << 30)), "{points}");
        }
    }
}

/// A 25th of the size holds 20 instances, so the whole holds 500.
#[test]
fn a_week_fits_and_older_frames_are_deleted() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::new(directory.path(), BYTES_MAX / 25);
    let mut writer = store.writer();
    for start in (START - DAY_MS..START + 7 * DAY_MS).step_by(PERIOD_MS as usize) {
        let keys = (0..20).map(|it| instance("prod_web", it));
        writer.append(&frame(start, PERIOD_MS, keys)).expect("written");
    }
    let week = selection("prod", 7 * DAY_MS, 7, Grouping::Workload);
    assert_eq!(kills(&read(&store, &week)), 20 * 7 * DAY_MS / PERIOD_MS);
    assert_eq!(kills(&read(&store, &Selection { since: 0, until: START - DAY_MS / 2, ..week })), 0);
}

#[test]
fn the_size_is_limited_and_brief_tasks_displace_no_service() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::new(directory.path(), 512 << 10);
    let mut writer = store.writer();
    for tick in 0..600 {
        let task = |index| Key::of_executor(FRAMEWORK, &format!("ct~1~0~array~{tick}.{index}"));
        let keys = (0..50).map(task).chain([instance("web", 0)]);
        writer.append(&frame(START + tick * INTERVAL_MS, INTERVAL_MS, keys)).expect("written");
        assert!(size(directory.path()) <= 512 << 10);
    }
    writer.append(&frame(START + DAY_MS, INTERVAL_MS, [])).expect("written");
    let count = |name| kills(&read(&store, &selection(name, DAY_MS, 1, Grouping::Instance)));
    assert_eq!([count("web-000000"), count("array")], [600, 30_000]);
}

#[test]
fn a_torn_or_corrupt_file_keeps_its_earlier_frames() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::new(directory.path(), BYTES_MAX);
    let at = |tick| frame(START + tick * INTERVAL_MS, INTERVAL_MS, [instance("web", 0)]);
    let mut writer = store.writer();
    writer.append(&at(0)).expect("written");
    let (path, first) = (files(directory.path()).remove(0), size(directory.path()) as usize);
    writer.append(&at(1)).expect("written");
    store.writer().append(&at(2)).expect("written");
    let intact = fs::read(&path).expect("readable");
    for position in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[position] ^= 0xff;
        for bytes in [&intact[..position], &flipped[..]] {
            fs::write(&path, bytes).expect("written");
            let found = kills(&read(&store, &selection("", DAY_MS, 1, Grouping::Total)));
            assert_eq!(found, 1 + u64::from(position >= first));
        }
    }
}

#[test]
fn a_member_sees_its_namespace_since_its_creation_and_no_other_framework() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::new(directory.path(), BYTES_MAX);
    let mut writer = store.writer();
    let foreign = Key { framework: "other".into(), ..instance("red_web", 1) };
    let job = Key::of_executor(FRAMEWORK, "ct~1~0~red.backup~1.0");
    let keys = [instance("red_web", 0), instance("blue_web", 0), instance("red", 0), foreign, job];
    for start in [START, START + INTERVAL_MS] {
        writer.append(&frame(start, INTERVAL_MS, keys.clone())).expect("written");
    }
    let namespaces = [("red".to_owned(), START + INTERVAL_MS)].into();
    let scope = Some(Scope { namespaces, workloads: Vec::new() });
    let series = read(&store, &Selection { scope, ..selection("", DAY_MS, 1, Grouping::Instance) });
    let names: Vec<_> = series.iter().map(|it| it.workload.as_str()).collect();
    assert_eq!((names, kills(&series)), (vec!["/red/web", "red.backup"], 2));
}

#[test]
fn a_member_sees_its_namespaces_frameworks() {
    let store = Store::new(Path::new("/nonexistent"), BYTES_MAX);
    let key = |namespace| {
        let workload = task_usage::names::framework_workload(namespace, "dask");
        Key::of_executor(namespace, "worker").in_framework(Some(workload))
    };
    let current = frame(START, INTERVAL_MS, [key("red"), key("blue")]);
    for (name, expected) in [("", 1), ("red/dask", 1), ("worker", 1), ("blue", 0)] {
        let scope =
            Some(Scope { namespaces: [("red".to_owned(), 0)].into(), workloads: Vec::new() });
        let selection = Selection { scope, ..selection(name, DAY_MS, 1, Grouping::Instance) };
        let mut table = Table::default();
        table.merge(
            selection.by,
            "host",
            store.read(&selection, &current).expect("readable").into_rows(),
        );
        let names: Vec<_> = table.into_series().into_iter().map(|it| it.workload).collect();
        assert_eq!(names, vec!["/red/framework:dask"; expected], "{name}");
    }
}

#[test]
fn requests_at_an_ingress_host_join_their_instance() {
    let store = Store::new(Path::new("/nonexistent"), BYTES_MAX);
    let (selection, mut table) =
        (selection("web", DAY_MS, 1, Grouping::Instance), Table::default());
    let mut requests = frame(START, INTERVAL_MS, []);
    let totals = Totals { requests: 9, errors: 4, ..Totals::default() };
    requests.add(&Key::of_requests("/web", &format!("{:036}", 7)), &totals);
    for (host, current) in
        [("edge", requests), ("worker", frame(START, INTERVAL_MS, [instance("web", 7)]))]
    {
        table.merge(
            selection.by,
            host,
            store.read(&selection, &current).expect("readable").into_rows(),
        );
    }
    let series = table.into_series();
    let sample = series[0].samples[0];
    assert_eq!(
        (series.len(), &*series[0].hostname, sample.errors, sample.cpus),
        (1, "worker", 4, Some(0.5))
    );
}

#[test]
fn each_framework_has_one_series_across_hosts() {
    let store = Store::new(Path::new("/nonexistent"), BYTES_MAX);
    let (selection, mut table) = (selection("", DAY_MS, 1, Grouping::Workload), Table::default());
    let keys =
        [Key::of_executor("kafka", "broker"), Key::of_executor("spark", "0"), instance("web", 0)];
    for host in ["first", "second"] {
        let current = frame(START, INTERVAL_MS, keys.clone());
        let rows = store.read(&selection, &current).expect("readable").into_rows();
        table.merge(selection.by, host, rows);
    }
    let series = table.into_series();
    let rows: Vec<_> = series
        .iter()
        .map(|it| (&*it.framework_id, &*it.workload, it.samples[0].oom_kills))
        .collect();
    assert_eq!(rows, [("", "/web", 2), ("kafka", "", 2), ("spark", "", 2)]);
}
