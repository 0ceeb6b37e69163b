"""Finds the masters, the CA and the credential, by the same rules as the CLI."""

import base64
import json
import os
import re
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from .errors import Error

MASTER_PORT = 5050


def resolve(value: str) -> str:
    """Returns a setting, which is in a file if the value is `file://PATH`."""
    if value.startswith("file://"):
        value = Path(value.removeprefix("file://")).read_text(encoding="utf-8-sig")
    return value.strip()


def is_namespace(principal: str | None) -> bool:
    """Returns whether a principal is the one that the masters give to a namespace's frameworks and their reservations."""
    return (principal or "").startswith("namespace:")


def addresses(text: str) -> list[str]:
    if "://" in text:
        raise Error(f"cannot use the masters '{text}': expected HOST:PORT,...")
    return [it if re.search(r":\d+$", it) else f"{it}:{MASTER_PORT}" for it in text.replace(",", " ").split()]


def addresses_of(context: Mapping[str, Any]) -> list[str]:
    return list(dict.fromkeys(addresses(",".join(context.get("masters", []) + context.get("discovered", [])))))


class Cluster:
    """The settings with which to reach a cluster. Files are read at each use, because tokens and CAs are renewed.

    Each argument replaces the variable `MESOLITH_` + its name. `master`, `ca` and `token` can be `file://PATH`.
    """

    def __init__(
        self,
        master: str | None = None,
        *,
        context: str | None = None,
        ca: str | None = None,
        token: str | None = None,
        credential: str | None = None,
        environment: Mapping[str, str] = os.environ,
    ) -> None:
        self._variables = {name: it for name, it in environment.items() if it}
        self.namespace = self._variables.get("MESOLITH_NAMESPACE")
        self._master = master or self._variables.get("MESOLITH_MASTER")
        ca_file = self._variables.get("LIBPROCESS_SSL_CA_FILE")
        self._ca = ca or (f"file://{ca_file}" if ca_file else self._variables.get("MESOLITH_CA"))
        self._token = token or self._variables.get("MESOLITH_TOKEN")
        self._credential = credential or (None if token else self._variables.get("MESOLITH_CREDENTIAL"))
        # Selected once, so that `mesolith context use` does not move a running scheduler to another cluster.
        self._context_name = context or self._variables.get("MESOLITH_CONTEXT") or self._select_context()

    def _contexts(self) -> dict[str, Any]:
        base = self._variables.get("XDG_CONFIG_HOME", "")
        if not os.path.isabs(base):
            base = os.path.join(self._variables.get("HOME", ""), ".config")
        path = Path(base, "mesolith/contexts.json")
        if not path.is_absolute() or not os.path.exists(path):
            return {}
        try:
            return dict(json.loads(path.read_bytes()))
        except ValueError:
            raise Error(f"cannot parse {path}: repair or delete it") from None

    def _select_context(self) -> str | None:
        """Returns the current context, or the one that has the given masters, so that no token reaches another cluster."""
        stored = self._contexts()
        current: str | None = stored.get("current")
        if not self._master:
            return current
        given, contexts = set(addresses(resolve(self._master))), stored.get("contexts", {})
        return next((it for it in (current, *contexts) if it in contexts and given <= set(addresses_of(contexts[it]))), None)

    def _context(self) -> dict[str, Any]:
        if not self._context_name:
            return {}
        try:
            return dict(self._contexts()["contexts"][self._context_name])
        except KeyError:
            raise Error(f"context '{self._context_name}' does not exist; create it with `mesolith login`") from None

    def masters(self) -> list[str]:
        """Returns the addresses of the masters as `HOST:PORT`."""
        return (addresses(resolve(self._master)) if self._master else addresses_of(self._context())) or [f"127.0.0.1:{MASTER_PORT}"]

    def tls(self) -> ssl.SSLContext | None:
        """Returns the TLS configuration, or `None` for a cluster without TLS."""
        context, variables = self._context(), self._variables
        ca = resolve(self._ca) if self._ca else context.get("ca")
        if ca is None and not context.get("publicCa") and variables.get("LIBPROCESS_SSL_ENABLED") not in ("1", "true"):
            return None
        if ca == "":
            raise Error(f"cannot use the CA {self._ca}: it is empty")
        tls = ssl.create_default_context(cadata=ca)
        own = [variables.get("LIBPROCESS_SSL_CERT_FILE"), variables.get("LIBPROCESS_SSL_KEY_FILE")]
        if certificate := own if all(own) else context.get("certificate"):
            tls.load_cert_chain(str(certificate[0]), certificate[1])
        return tls

    def authorization(self) -> str | None:
        """Returns the value of the `Authorization` header."""
        if self._credential:
            try:
                credential = json.loads(Path(self._credential).read_bytes())
                return "Basic " + base64.b64encode(f"{credential['principal']}:{credential['secret']}".encode()).decode()
            except ValueError, KeyError, TypeError:
                raise Error(f"cannot use {self._credential}: expected JSON with a principal and a secret") from None
        token = resolve(self._token) if self._token else self._context().get("token")
        if token and not re.fullmatch(r"[!-~]+", token):
            raise Error("cannot use the token: it has spaces or characters outside ASCII")
        return f"Bearer {token}" if token else None

    def has_token(self) -> bool:
        """Returns whether requests carry a token, as those of a namespace's members do."""
        return (self.authorization() or "").startswith("Bearer ")

    def has_token_file(self) -> bool:
        """Returns whether another program may replace the token."""
        return not self._credential and (self._token or "").startswith("file://")
