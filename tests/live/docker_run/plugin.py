"""A volume plugin backed by directories. The Docker daemon uses it too, which validates it."""

import json
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Any


class VolumePlugin(ThreadingUnixStreamServer):
    daemon_threads = True

    def __init__(self, socket: Path, volumes: Path) -> None:
        socket.parent.mkdir(parents=True, exist_ok=True)
        super().__init__(str(socket), Handler)
        self.volumes = volumes
        self.mounts: set[tuple[str, str]] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def respond(self, method: str, request: dict[str, Any]) -> dict[str, Any]:
        name = request.get("Name", "")
        path = self.volumes / name
        match method:
            case "Activate":
                return {"Implements": ["VolumeDriver"]}
            case "Capabilities":
                return {"Capabilities": {"Scope": "local"}}
            case "Create":
                path.mkdir(parents=True)
                (path / "options").write_text(json.dumps(request.get("Opts") or {}))
            case _ if not path.exists():
                return {"Err": "no such volume"}
            case "Mount":
                self.mounts.add((name, request["ID"]))
            case "Unmount":
                self.mounts.remove((name, request["ID"]))
        return {"Mountpoint": str(path), "Volume": {"Name": name}}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}") or {}
        response = self.server.respond(self.path.rpartition(".")[2], request)
        self.send_response_only(500 if "Err" in response else 200)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())
