# Installs Mesolith on this host unless it has it, and joins a cluster. `mesolith node add` runs this as root over SSH.
# Arguments: architecture, output of --version, path and size of the executable, flags of `mesolith join`.
# Standard input: the join token on one line, then the executable.
set -eu
architecture=$1 version=$2 path=$3 size=$4
shift 4
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
umask 022

fail() {
  echo "mesolith: $*" >&2
  exit 1
}

install_executable() {
  [ "$(uname -sm)" = "Linux $architecture" ] ||
    fail "the host runs $(uname -sm), and this executable is for $architecture; install Mesolith there, and run this again"
  echo "mesolith: installing $path" >&2
  mkdir -p "${path%/*}"
  copy=$(mktemp "$path.XXXXXX")
  trap 'rm -f "$copy"' EXIT
  cat >"$copy"
  [ "$(wc -c <"$copy")" -eq "$size" ] || fail "the copy of the executable is incomplete"
  chmod 755 "$copy"
  "$copy" --version >/dev/null || fail "this executable does not run on the host; install a package there, and run this again"
  sync "$copy"
  mv "$copy" "$path"
}

read -r token
if installed=$(command -v mesolith); then
  path=$installed
  found=$("$path" --version)
  [ "$found" = "$version" ] || fail "the host's $path is $found, not $version; install the same version, or run \`mesolith join\` there"
else
  install_executable
fi
# echo is built in, so the token is in no process's arguments.
echo "$token" | "$path" join - "$@"
