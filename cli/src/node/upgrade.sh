# Installs a package of Mesolith on a node, and restarts the daemons that run another executable. `mesolith node upgrade`
# runs this as root.
# Arguments: name and size of the package. Standard input: the package, or a bare executable.
set -eu
name=$1 size=$2
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
umask 022

fail() {
  echo "mesolith: $*" >&2
  exit 1
}

start=$(cat /etc/systemd/system/mesolith-agent.service /etc/systemd/system/mesolith-master.service 2>/dev/null | grep -m 1 '^ExecStart=') ||
  fail "the host has no units of \`mesolith init\` or \`mesolith join\`; upgrade it by hand, and pass --skip"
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
  DEBIAN_FRONTEND=noninteractive apt-get -qq -y --allow-downgrades --reinstall -oDPkg::Lock::Timeout=120 -oDpkg::Options::=--force-confold \
    install "$copy" >/dev/null
  path=/usr/bin/mesolith
  ;;
*.rpm)
  rpm --upgrade --replacepkgs --oldpackage "$copy"
  path=/usr/bin/mesolith
  ;;
*.tar.*)
  tar -xf "$copy" -C /usr/local --strip-components=1 --no-overwrite-dir
  path=/usr/local/bin/mesolith
  ;;
*)
  chmod 755 "$copy"
  "$copy" --version >/dev/null || fail "this executable does not run on the host; pass a package for it"
  sync "$copy"
  cmp -s "$copy" "$path" || mv "$copy" "$path"
  ;;
esac
"$path" join --restart --work-dir "$work_dir"
