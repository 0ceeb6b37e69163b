//! Tests of the parser.

use super::*;

fn errors(text: &str) -> Vec<(usize, Error)> {
    Options::parse(false, text.split(' ').filter_map(|pair| pair.split_once('='))).1
}

#[test]
fn a_mistake_differs_from_a_feature_that_only_docker_has() {
    let invalid = "cap-ad=CHOWN cap-add=NET_ADMN stop-signal=SIGTREM ulimit=nofiles=1 ulimit=core=-1:0 dns=a \
        sysctl=vm.max_map_count=1 sysctl=net.a hostname=a/b cpuset-cpus=x cpuset-mems=2-1 cpu-quota=999 cpu-period=1 \
        ulimit=nofile=-1 publish=80/ip pid=hots pull=alway security-opt=no-new-privilege volume=/a:/b:or";
    for case in invalid.split(' ') {
        assert!(matches!(errors(case)[..], [(0, Error::Invalid(_))]), "{case}");
    }
    let unsupported = "link=db log-driver=gelf restart=always pid=container:a net=container:a pull=never \
        tmpfs=/a:suid security-opt=apparmor=own publish=[::1]:1:2";
    for case in unsupported.split(' ') {
        assert!(matches!(errors(case)[..], [(0, Error::Unsupported(_))]), "{case}");
    }
    let valid = "cap-add=cap_chown ulimit=CORE=0:-1 cpuset-cpus=0-2,4 cpuset-mems= cpu-quota=-1 hostname= \
        publish=53/UDP sysctl=kernel.shmmax=1 log-opt=other";
    assert_eq!(errors(valid), []);
}

#[test]
fn signals_have_names_and_numbers() {
    let found =
        ["SIGQUIT", "quit", "3", "", "SIGRTMIN+3", "rtmax-1", "RTMAX+1", "0", "IOT"].map(signal);
    assert_eq!(found, [Some(3), Some(3), Some(3), None, Some(37), Some(63), None, None, Some(6)]);
}

#[test]
fn sizes_have_dockers_units() {
    for (text, bytes) in
        [("7", 7), ("7b", 7), ("64k", 64 << 10), ("1.5GB", 3 << 29), ("2MiB", 2 << 20)]
    {
        assert_eq!(values::size(text), Ok(bytes));
    }
}

#[test]
fn host_names_are_labels_between_dots() {
    for name in ["a", "web-1.example", "1", "my_app.example."] {
        assert!(is_hostname(name), "{name}");
    }
    for name in ["", "a b", "a..b", "a/b", "a\n", &"a".repeat(65)] {
        assert!(!is_hostname(name), "{name}");
    }
}
