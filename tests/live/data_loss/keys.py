"""Rewrites a key file of restic with a cheap key derivation. Otherwise each run of restic begins with half a second of scrypt."""

import base64
import hashlib
import json
import subprocess
from collections.abc import Callable
from typing import Any

from daemons import wait


def aes(cipher: str, key: bytes, data: bytes, *flags: str) -> bytes:
    return subprocess.check_output(["openssl", "enc", f"-aes-{cipher}", "-nopad", "-K", key.hex(), *flags], input=data)


def cheapen(file: bytes, password: str) -> bytes:
    """Returns a key file with the same password and master key. Its data is a nonce, AES-CTR's output and a Poly1305-AES tag."""
    old = json.loads(file)
    new, data = old | {"N": 2, "r": 1, "p": 1}, base64.b64decode(old["data"])
    nonce, text = data[:16], data[16:-16]
    for it in (old, new):
        key = hashlib.scrypt(password.encode(), salt=base64.b64decode(it["salt"]), n=it["N"], r=it["r"], p=it["p"], maxmem=1 << 30)
        text = aes("256-ctr", key[:32], text, "-iv", nonce.hex())
    mac_key = key[48:] + aes("128-ecb", key[32:48], nonce)
    tag = subprocess.check_output(["openssl", "mac", "-binary", "-macopt", f"hexkey:{mac_key.hex()}", "poly1305"], input=text)
    return json.dumps(new | {"data": base64.b64encode(nonce + text + tag).decode()}).encode()


def passwords(recovery_key: str) -> dict[str, str]:
    """Returns the password of each repository."""
    key = recovery_key.strip()
    return {"cluster": key, "volumes": hashlib.sha256(f"volumes:{key}".encode()).hexdigest()}


def cheapen_keys(recovery_key: str, status: Callable[[], dict], directory_of: Callable[[str], Any], timeout: float) -> None:
    """Replaces the key file of each repository, once no restic runs. `directory_of` returns a repository's keys as a `Path` or its like."""
    wait("the verification", lambda: all(it["lastMs"] and not it["progress"] for it in status()["subjects"]), timeout)
    for name, password in passwords(recovery_key).items():
        directory = directory_of(name)
        [old] = directory.iterdir()
        file = cheapen(old.read_bytes(), password)
        (directory / hashlib.sha256(file).hexdigest()).write_bytes(file)
        old.unlink()
