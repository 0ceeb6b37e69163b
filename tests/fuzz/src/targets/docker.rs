//! Docker's image references, volume options and `docker run` parameters, with one `key=value` per line.

use container_model::image_reference::Reference;
use container_model::{Options, Parameter, check_volume};

use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let pairs = text.lines().map(|line| line.split_once('=').unwrap_or((line, "")));
    let parameters: Vec<_> = pairs.clone().map(|(key, value)| Parameter::new(key, value)).collect();
    let mut options = Options::default();
    let errors = options.apply(&parameters);
    let _: Vec<_> = parameters.iter().map(Parameter::reach).collect();
    let _ = (options.root_parameter(), options.logging.rotation(), options.logging.syslog());
    let pushed = images::pack::cluster_name(&text, Some("shop"));
    let _ = platform_state::images::Reference::split(&pushed).check();
    let _ = platform_state::images::Reference::split(&text).check();
    let _ = images::Key::try_from(text.to_string());
    let image = Reference::parse(&text).map(|image| image.file_name());
    check_volume("data", "local", pairs).is_ok() || image.is_some() || errors.is_empty()
}

pub(super) fn seeds() -> Seeds {
    seeds::inline(&[
        "nginx:1.27",
        &format!("registry.example:5000/a/b@sha256:{}", "0a".repeat(32)),
        "type=nfs\ndevice=:/a\no=addr=10.0.0.1,ro",
        "cap-add=cap_chown\ncap-drop=ALL\nsecurity-opt=no-new-privileges\npid=host",
        "ulimit=core=0:-1\nsysctl=kernel.shmmax=1\noom-score-adj=5\npids-limit=9",
        "cpuset-cpus=0-2,4\ncpu-quota=5000\ncpu-period=10000\ncpus=0.5\ncpu-shares=2",
        "memory=1.5g\nmemory-swap=-1\nshm-size=64MiB",
        "publish=8053:53/udp\nhostname=a.b\ndns=10.0.0.1\nadd-host=a:10.0.0.2",
        "volume=/a:/b:ro\ntmpfs=/t:size=1m,mode=1777,uid=1\ndevice=/dev/a:/dev/b:r",
        "mount=type=bind,source=/a,target=/b,readonly\nmount=type=tmpfs,target=/t,tmpfs-size=1m",
        "stop-signal=SIGRTMIN+3\nstop-signal=rtmax-1\nstop-timeout=5\nuser=1:2\nenv=A=b",
        "log-driver=json-file\nlog-opt=max-size=1m\nlog-opt=max-file=3",
        "log-driver=syslog\nlog-opt=syslog-address=udp://a.example:514\nlog-opt=syslog-facility=local0",
    ])
}
