//! Tests of the parser.

use super::*;

fn parameters(text: &str) -> Vec<Parameter> {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| Parameter::new(key, value)).collect()
}

fn errors(text: &str) -> Vec<(usize, Error)> {
    Options::default().apply(&parameters(text))
}

#[test]
fn a_parameter_keeps_its_spelling_even_if_it_is_invalid() {
    let json = r#"[{"key":"net","value":"default"},{"key":"shm-size","value":"1GB"},{"key":"moon","value":""}]"#;
    let parsed: Vec<Parameter> = serde_json::from_str(json).expect("it decodes");
    assert_eq!(serde_json::to_string(&parsed).expect("it encodes"), json);
    let settings: Vec<_> = parsed.iter().map(|parameter| parameter.setting().cloned()).collect();
    let expected =
        [Some(Setting::Network("bridge".into())), Some(Setting::ShmSize(Some(1 << 30))), None];
    assert_eq!(settings, expected);
    assert_ne!(parsed[1], Parameter::of(Flag::ShmSize, "1g"));
}

#[test]
fn spellings_of_one_setting_parse_alike() {
    for pair in [
        "volume=/srv:/data:ro mount=type=bind,source=/srv,target=/data,readonly",
        "volume=db:/data:nocopy mount=src=db,dst=/data,volume-nocopy",
        "volume=/data mount=target=/data",
        "tmpfs=/run:size=1m mount=type=tmpfs,target=/run,tmpfs-size=1024k",
        "cpus=0.5 cpu-quota=50000",
        "domainname=a sysctl=kernel.domainname=a",
    ] {
        let parsed = parameters(pair);
        assert!(
            parsed[0].setting().is_some() && parsed[0].setting() == parsed[1].setting(),
            "{pair}"
        );
    }
}

#[test]
fn the_reach_of_a_parameter_depends_on_its_value() {
    for (reach, cases) in [
        (
            Reach::Container,
            "env=A=b volume=/a tmpfs=/a:suid cap-add=chown ulimit=nofile=1 sysctl=net.a=1 cpus=1 dns=a \
             security-opt=no-new-privileges:true log-driver=none log-opt=max-file=2 domainname=a",
        ),
        (
            Reach::Conceded,
            "ulimit=cpu=1 security-opt=label=disable security-opt=apparmor=unconfined ipc=private cpu-quota=-1 cpu-period=0 dns-opt=a",
        ),
        (
            Reach::Host,
            "env=A volume=/a:/b volume=a:/b mount=type=bind,src=/a,dst=/b cap-add=ALL ulimit=memlock=1 moon=1 \
             sysctl=kernel.shmmax=1 security-opt=seccomp=unconfined security-opt=no-new-privileges=false \
             security-opt=apparmor=own log-driver=syslog log-opt=tag=a ipc=host cpu-quota=1 restart=no",
        ),
    ] {
        for parameter in parameters(cases) {
            assert_eq!(parameter.reach(), reach, "{parameter:?}");
        }
    }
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
