"""The image of every generated service: a web server whose page queries its dependencies.

Files in /data stand for what happens inside a real program. The faults create them from outside, so the cluster records nothing.
"""

import io
import tarfile
from pathlib import Path

from docker_run import images

IMAGE = "tier"
START = r"""#!/bin/sh
crash() {
  printf '%s\n' "Error: $1" '    at open (/app/store.js:41:9)' '    at load (/app/store.js:17:3)' '    at main (/app/main.js:8:1) {' \
    '  errno: -5,' "  path: '/data/journal'" '}' '' 'Node.js v20.11.0' >&2
  exit 1
}
trap 'exit 0' TERM
trap 'echo "received fast shutdown request"; touch /data/recovering; exit 0' INT
mkdir -p /data
[ "$MODE" = safe ] || crash "unknown mode $MODE"
[ "$PASSWORD" = correct-horse ] || crash "password authentication failed"
while [ -e /data/recovering ]; do sleep 1 & wait $!; done
[ -e /data/corrupt ] || [ -e /data/huge ] || httpd -f -p 80 -h /www &
while :; do
  [ -e /data/corrupt ] && crash "invalid checksum in block 7"
  [ -e /data/huge ] && exec dd if=/dev/zero of=/dev/null bs=300M
  sleep 1 & wait $!
done
"""
PAGE = r"""#!/bin/sh
fail() { echo "$1" >&2; printf 'Status: 500 Internal Server Error\r\n\r\n'; exit; }
[ "$TABLE" = orders ] || fail "ERROR: relation \"$TABLE\" does not exist"
[ -e /data/exhausted ] && fail "FATAL: sorry, too many clients already"
[ -e /data/locked ] && sleep 20
[ -e /data/unindexed ] && timeout 20 sh -c 'while :; do :; done'
if [ -n "$WRITES" ]; then
  output=$(dd if=/dev/zero of=/data/row-$$ bs=64k count=1 2>&1) || fail "PANIC: cannot write: $(echo "$output" | head -1)"
  rm /data/row-$$
fi
for service in $NEEDS; do
  output=$(timeout "$PATIENCE" wget -q -O /dev/null "http://$service/" 2>&1) || fail "Error: cannot query $service: ${output:-timed out}"
done
printf 'Content-Type: text/plain\r\n\r\n%s\n' "$GREETING"
"""


def save(registry: Path) -> None:
    layer = io.BytesIO(images.build_layer())
    with tarfile.open(fileobj=layer, mode="a") as tar:
        for name in ("www", "www/cgi-bin"):
            images.add(tar, name, type=tarfile.DIRTYPE)
        images.add(tar, "www/cgi-bin/index.cgi", PAGE.encode())
        images.add(tar, "www/alive", b"yes\n")
        images.add(tar, "start", START.encode())
    images.save_all(registry)
    images.save(registry, IMAGE, {"Env": ["PATH=/bin"], "Cmd": ["/start"]}, layer.getvalue())
