"""Counts the Compose files that pass `mesolith compose up --dry-run` once their mounted files exist. Needs root.

With --member, it tries each file that passes again as the operator of a namespace, and then with the ports that its refusals name.

It works on a copy of the directory. The master is in a private network namespace and has no agent, so nothing is built or run.
"""

import argparse
import json
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

from managed import Hosts


def create_mounted_files(model: dict, root: Path) -> None:
    """Creates the missing sources below `root`. A bind mount whose name has an extension becomes a file."""
    files = {Path(it["file"]) for section in ("secrets", "configs") for it in model.get(section, {}).values() if "file" in it}
    mounts = [it for service in model["services"].values() for it in service.get("volumes", [])]
    # A path comes before its parents, which must be directories.
    for path in sorted(files | {Path(it["source"]) for it in mounts if it["type"] == "bind"}, reverse=True):
        if path.resolve().is_relative_to(root) and not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            if path in files or path.suffix not in ("", ".d"):
                path.write_text("content\n")
            else:
                path.mkdir()


def check(hosts: Hosts, root: Path, file: Path, project: str, token: str | None = None) -> tuple[str, str]:
    """Returns the outcome and the errors, for the administrator or for the member that has `token`."""
    environment = {key: it for key, it in hosts.administrator().items() if key.startswith(("MESOLITH_", "LIBPROCESS_", "XDG_"))}
    environment["HOME"] = str(root / f".home-{project}")
    if token:
        del environment["LIBPROCESS_SSL_CERT_FILE"], environment["LIBPROCESS_SSL_KEY_FILE"]
        environment |= {"MESOLITH_TOKEN": token, "MESOLITH_NAMESPACE": "team"}

    def compose(*words: str) -> subprocess.CompletedProcess:
        return hosts.cli("compose", "-p", project, "-f", file, *words, check=False, cwd=file.parent, env=environment)

    if (result := compose("config", "--format", "json")).returncode:
        return "do not load", result.stderr
    model = json.loads(result.stdout)
    create_mounted_files(model, root)
    if compose("up", "--dry-run").returncode == 0:
        return "pass", ""
    # Docker, too, requires that these exist.
    for secret in (it for it in model.get("secrets", {}).values() if it.get("external")):
        hosts.cli("secret", "set", f"{'team/' if token else ''}{project}/{secret['name']}", input="content", check=False)
    if (result := compose("up", "--dry-run", "--create-external")).returncode == 0:
        return "pass once their external volumes and secrets exist", ""
    lines = result.stderr.splitlines()
    errors = "\n".join([it for it in lines if "error: " in it] or lines[-1:])
    return "need Docker's socket" if "no Docker daemon" in errors else "fail", errors


def check_member(hosts: Hosts, root: Path, file: Path, project: str, token: str) -> tuple[str, str]:
    """Like `check`. It grants the refused ports for a second attempt, and revokes them."""
    outcome, errors = check(hosts, root, file, project, token)
    if outcome.startswith("pass"):
        return "pass", ""
    if ports := set(re.findall(r"grant-port team (\d+)", errors)):
        hosts.cli("namespace", "grant-port", "team", *ports)
        outcome, errors = check(hosts, root, file, project, token)
        hosts.cli("namespace", "revoke-port", "team", *ports)
    if outcome.startswith("pass"):
        return "pass with granted ports", f"needs the ports {' '.join(sorted(ports))}"
    return "pass only for an administrator", errors


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path)
    parser.add_argument("directory", type=Path)
    parser.add_argument("files", nargs="*", help="relative to the directory; by default each *compose*.yml or .yaml below it")
    parser.add_argument("--member", action="store_true")
    arguments, outcomes = parser.parse_args(), Counter()
    names = arguments.files or sorted(it.relative_to(arguments.directory) for it in arguments.directory.rglob("*compose*.y*ml"))
    with Hosts(str(arguments.mesolith.resolve()), 1) as hosts:
        hosts.all[0].init("--no-agent")
        hosts.cli("namespace", "create", "team", "--operator", "ann")
        token = json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": "ann"})[1])["token"]
        root = shutil.copytree(arguments.directory, hosts.directory.resolve() / "files", symlinks=True)
        for number, name in enumerate(names):
            outcome, errors = check(hosts, root, root / name, f"case{number}")
            if arguments.member and outcome.startswith("pass"):
                outcome, errors = check_member(hosts, root, root / name, f"case{number}", token)
            outcomes[outcome] += 1
            if outcome != "pass":
                print(name, *(errors or outcome).replace(f"{(root / name).parent}/", "").splitlines(), sep="\n  ", flush=True)
    print(f"of {len(names)} files,", "; ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()))


if __name__ == "__main__":
    main()
