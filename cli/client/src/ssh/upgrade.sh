# Installs a package of Mesolith on a node, and restarts the daemons that run another executable. `mesolith node upgrade`
# runs this as root.
# Arguments: name and size of the package, and the cluster's feature level. Standard input: the package, or a bare executable.
set -eu
name=$1 size=$2 level=$3
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
umask 022

fail() {
  echo "mesolith: $*" >&2
  exit 1
}

# Fails unless the package's executable can take over. Once installed, it would run after the next reboot.
check() {
  version=$("$1" --version) || fail "this executable does not run on the host; pass a package for it"
  "$1" master --max-feature-level="$level" --help >/dev/null 2>&1 ||
    fail "cannot install $version: it does not support the cluster's feature level $level, which never decreases"
}

start=$(cat /etc/systemd/system/mesolith-agent.service /etc/systemd/system/mesolith-master.service 2>/dev/null | grep -m 1 '^ExecStart=') ||
  fail "the host has no units of \`mesolith init\` or \`mesolith join\`; upgrade it by hand, and pass --skip. Before a restart, --check shows whether its daemons need --allow-unauthenticated"
path=$(echo "$start" | cut -d '"' -f 2)
work_dir=$(echo "$start" | cut -d '"' -f 4)

# Beside the executable, because /tmp may forbid execution, and for an atomic rename.
directory=$(mktemp -d "${path%/*}/.mesolith.XXXXXX")
trap 'rm -rf "$directory"' EXIT
copy=$directory/$name
cat >"$copy"
[ "$(wc -c <"$copy")" -eq "$size" ] || fail "the copy of the package is incomplete"

case $name in
*.deb)
  dpkg-deb --extract "$copy" "$directory"
  check "$directory/usr/bin/mesolith"
  DEBIAN_FRONTEND=noninteractive apt-get -qq -y --allow-downgrades --reinstall -oDPkg::Lock::Timeout=120 -oDpkg::Options::=--force-confold \
    install "$copy" >/dev/null
  path=/usr/bin/mesolith
  ;;
*.rpm)
  rpm2archive - <"$copy" | tar -xz -C "$directory"
  check "$directory/usr/bin/mesolith"
  rpm --upgrade --replacepkgs --oldpackage "$copy"
  path=/usr/bin/mesolith
  ;;
*.tar.*)
  tar -xf "$copy" -C "$directory" --strip-components=1
  check "$directory/bin/mesolith"
  tar -xf "$copy" -C /usr/local --strip-components=1 --no-overwrite-dir
  path=/usr/local/bin/mesolith
  ;;
*)
  chmod 755 "$copy"
  check "$copy"
  sync "$copy"
  cmp -s "$copy" "$path" || mv "$copy" "$path"
  ;;
esac
"$path" join --restart --work-dir "$work_dir"
