//! The rules of a record.

use super::*;

#[test]
fn encryption_needs_wg_and_an_implementation() {
    let record = |tools: &[&str], has_kernel_wireguard| Record {
        tools: tools.iter().map(|name| ((*name).to_owned(), String::new())).collect(),
        has_kernel_wireguard,
        ..Record::default()
    };
    let obstacle = |record: Record| record.encryption_obstacle().unwrap_or_default();
    assert!(obstacle(record(&["wireguard-go"], None)).contains("wireguard-tools"));
    assert!(obstacle(record(&["wg"], Some(false))).contains("wireguard-go"));
    assert_eq!(obstacle(record(&["wg"], Some(true))), "");
    assert_eq!(obstacle(record(&["wg", "wireguard-go"], None)), "");
}

#[test]
fn a_route_overlaps_the_ranges_within_and_around_it() {
    let net = |text: &str| text.parse::<Ipv4Net>().expect("a network");
    let route = Route { to: net("10.8.0.0/16"), interface: "tun0".into(), table: Some(52) };
    assert_eq!(route.to_string(), "10.8.0.0/16 on tun0 in table 52");
    let record = Record { routes: vec![route], ..Record::default() };
    let overlaps = |range| record.overlapping_route(net(range)).is_some();
    assert_eq!(["10.0.0.0/8", "10.8.16.0/20", "10.9.0.0/16"].map(overlaps), [true, true, false]);
}

#[test]
fn a_separate_filesystem_is_short_of_space_or_of_inodes() {
    let path = |is_separate, free_mb, inodes, free_inodes| DataPath {
        path: "/v".into(),
        fault: None,
        is_separate,
        size_mb: 1000,
        free_mb,
        inodes,
        free_inodes,
    };
    let data_paths = vec![
        path(false, 0, 100, 0),
        path(true, 50, 0, 0),
        path(true, 40, 100, 50),
        path(true, 500, 100, 4),
    ];
    assert_eq!(
        Record { data_paths, ..Record::default() }.disk_shortages(),
        ["space", "inodes"]
            .map(|it| format!("the filesystem of /v has less than 5% of its {it} free"))
    );
}

#[test]
fn volumes_are_in_the_work_directory_unless_they_have_a_disk() {
    let find = |paths: &[&str]| {
        let describe = |it: &&str| DataPath { path: (*it).to_owned(), ..DataPath::default() };
        let record =
            Record { data_paths: paths.iter().map(describe).collect(), ..Record::default() };
        record.volumes_path().map(|it| it.path.clone())
    };
    assert_eq!(find(&[]), None);
    assert_eq!(find(&["/work", "/work/images", "/mnt/volumes"]).as_deref(), Some("/work"));
    assert_eq!(find(&["/work", "/work/volumes"]).as_deref(), Some("/work/volumes"));
}
