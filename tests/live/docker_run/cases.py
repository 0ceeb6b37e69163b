"""The containers to compare. In parameters, {side} is `docker` or `mesolith`, and {directory} is the test's directory."""

import shutil
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Case:
    # A shell script, or the arguments after the image name.
    command: str | list[str]
    # Text in the output, which shows that the two sides did not merely fail alike.
    expected: str
    parameters: str = ""
    image: str = "plain"
    network: str = "HOST"


def cgroup_files(v1: str, v2: str) -> str:
    return f"cd /sys/fs/cgroup; if [ -e cgroup.controllers ]; then cat {v2}; else cat {v1}; fi"


STATUS = "grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status"
CONFINEMENT = f"""{STATUS}; unshare -U true; mount -t tmpfs none /tmp; mknod /loop c 10 237; (: < /loop)
    grep -E ' /(sys|proc/sys|proc/keys|dev/mqueue) ' /proc/mounts | cut -d, -f1 | cut -d' ' -f2- | sort"""
SHM = "df -k /dev/shm | awk '{print $2}'"
JAVA = Path(shutil.which("java")).resolve()
JAVA_VOLUMES = " ".join(f"volume={path}:{path}:ro" for path in ("/usr", JAVA.parents[1], *Path("/etc").glob("java*")))
HEAP = f"{JAVA} -XX:+PrintFlagsFinal -version 2>/dev/null | awk '/ MaxHeapSize/ {{print $4}}'"

# Not compared: Docker 20.10 cannot start a privileged container on a host that lacks any capability.
PRIVILEGED = Case(
    "grep Seccomp: /proc/1/status; mount -t tmpfs none /tmp; : < /dev/fuse; grep -E ' /(sys|proc/sys) ' /proc/mounts | grep -o ' r[ow],'",
    "Seccomp:\t0\n rw,\n",
    "privileged=true",
)

CASES = {
    "confinement": Case(f"{CONFINEMENT}; /i386; echo $?; echo /proc/[0-9]*; wc -l < /proc/sysvipc/msg", "a80425fb"),
    "defaults": Case(
        f"id; pwd; umask; echo $$ $HOME $HOSTNAME $A; ls /dev | grep -vx core; {SHM}; [ $(ulimit -n) -gt 1024 ]; echo $?",
        "65536",
        "label=a=b log-driver=json-file log-opt=max-size=1m volume-driver=local",
    ),
    "runtime-files": Case("ls /.dockerenv; readlink /etc/mtab", "/proc/mounts"),
    "terminal": Case("printf %s $TERM", "xterm", "tty=true"),
    "image-user": Case(f"id; pwd; touch own; ls -A /data; echo log > /proc/1/fd/1; {STATUS}; /capable/{STATUS}", "0400\n", image="app"),
    "no-new-privileges": Case(STATUS, "NoNewPrivs:\t1", "security-opt=no-new-privileges", "app"),
    "arguments": Case(["a", "b c"], "entry a b c", image="app"),
    "entrypoint": Case([], "uid=1234", "entrypoint=id", "app"),
    "process": Case(
        "id; pwd; echo $A $B $C; ulimit -Sn; ulimit -Hn; cat /proc/self/oom_score_adj; [ $$ = 1 ]; echo $?",
        "x=y file file",
        "user=app:50 group-add=audio workdir=/new env=A=x=y env-file={directory}/env ulimit=nofile=256:512 oom-score-adj=500 init=true",
    ),
    "capabilities": Case(STATUS, "a80415fb", "cap-drop=NET_RAW cap-add=net_admin security-opt=seccomp=unconfined"),
    "drop-all": Case(STATUS, "0001\n", "cap-drop=ALL cap-add=CAP_CHOWN"),
    "host-namespaces": Case("for it in pid ipc uts net; do readlink /proc/self/ns/$it; done", "pid:", "pid=host ipc=host uts=host"),
    "device": Case(
        "stat -c '%t:%T %a' /dev/x; (: < /dev/x); (: > /dev/x)", "not permitted", "device=/dev/net/tun device=/dev/fuse:/dev/x:r"
    ),
    "limits": Case(
        cgroup_files(
            "memory/memory.limit_in_bytes memory/memory.memsw.limit_in_bytes cpu/cpu.cfs_[pq]* cpu/cpu.shares pids/pids.max",
            "memory.max memory.swap.max cpu.max pids.max",
        )
        + "; nproc",
        "50000",
        "memory=64m memory-swap=96m cpu-quota=50000 cpu-period=80000 cpu-shares=300 pids-limit=50 cpuset-cpus=0",
    ),
    "jvm": Case(HEAP, "132120576", JAVA_VOLUMES),
    "mounts": Case(
        f"touch /a /data/a /anonymous/a /run/a; stat -c '%a %u' /run; {SHM}",
        "Read-only",
        "user=0 read-only=true tmpfs=/run:size=1m,mode=750,uid=7 volume=/anonymous shm-size=128m",
        "app",
    ),
    "host-paths": Case(
        "stat -c '%a %u' /new /new/tmp; cat /env /host/1/comm; touch /env",
        "755 0",
        "tmpfs=/new/tmp volume={directory}/{side}-new/a:/new volume=/proc:/host:ro mount=type=bind,src={directory}/env,dst=/env,readonly",
        "app",
    ),
    "named-volume": Case("stat -c '%n %a %u' . *; echo kept > seed", "seed 755 1234", "volume=kept:/home/app", "app"),
    "named-volume-again": Case("cat /home/app/seed; ls /capable", "kept", "volume=kept:/home/app:ro volume=empty:/capable:nocopy"),
    "plugin": Case("cat /v/options", '"size": "5"', "mount=src={side},dst=/v,volume-driver=directories,volume-opt=size=5"),
    "no-network": Case(
        "ls /sys/class/net/*/mtu | grep -E 'lo|eth'; hostname; cd /proc/sys; cat net/core/somaxconn kernel/msgmax net/ipv4/ip_unpriv*",
        "777",
        "hostname=web sysctl=net.core.somaxconn=777 sysctl=kernel.msgmax=999",
        network="NONE",
    ),
    "host-files": Case("for it in hosts resolv.conf hostname; do echo >> /etc/$it && echo $it written; done", "hosts written"),
    "bridge": Case(
        "grep -v '^#' /etc/resolv.conf | sort | xargs; grep -w db /etc/hosts | xargs; echo ${#HOSTNAME}; ip route | grep -c default",
        "192.0.2.7 db",
        "dns=192.0.2.53 dns-search=example.test dns-opt=ndots:2 add-host=db:192.0.2.7",
        network="BRIDGE",
    ),
}
