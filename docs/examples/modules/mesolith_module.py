"""Serves Python functions as a Mesolith module. Requires `pip install grpcio protobuf`.

A handler takes the request message and returns the fields of the response, or None for an empty response.
The daemon supplies the API's descriptors at startup, so there is no code to generate.
"""

import json
import logging
import os
import sys
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

try:
    import grpc
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
except ImportError as error:
    sys.exit(f"{sys.argv[0]}: {error}; run `{sys.executable} -m pip install grpcio protobuf`")

# Message classes are created at run time. Their fields are listed in v1.proto.
type Message = Any
type Fields = dict[str, object]
type Handler = Callable[[Message], Fields | None]

PACKAGE = "mesolith.modules.v1"


def parameters() -> dict[str, str]:
    """Returns the module's parameters from the manifest."""
    return dict(json.loads(os.environ.get("MESOLITH_MODULE_PARAMETERS", "{}")))


def serve(handlers: Mapping[str, Handler], threads: int = 1) -> None:
    """Serves handlers named like "Allocator/Allocate" until the daemon exits. With one thread, they need no locks."""
    if "MESOLITH_MODULE_SOCKET" not in os.environ:
        sys.exit(f"{sys.argv[0]} is a Mesolith module: pass its manifest to a master or agent with --modules")
    logging.basicConfig()
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(Path(os.environ["MESOLITH_MODULE_DESCRIPTORS"]).read_bytes()).file:
        pool.Add(file)

    def handshake(_: Message) -> Fields:
        return {"api_version": 1, "methods": list(handlers)}

    routes = [_route(pool, name, handler) for name, handler in {**handlers, "Lifecycle/Handshake": handshake}.items()]
    server = grpc.server(ThreadPoolExecutor(threads), routes, options=[("grpc.max_receive_message_length", 64 << 20)])
    server.add_insecure_port("unix:" + os.environ["MESOLITH_MODULE_SOCKET"])
    server.start()
    sys.stdin.read()
    server.stop(grace=None)


def _route(pool: descriptor_pool.DescriptorPool, name: str, handler: Handler) -> grpc.GenericRpcHandler:
    service, method = name.split("/")
    descriptor = pool.FindMethodByName(f"{PACKAGE}.{service}.{method}")
    request_type = message_factory.GetMessageClass(descriptor.input_type)
    response_type = message_factory.GetMessageClass(descriptor.output_type)

    def call(request: bytes, _: grpc.ServicerContext) -> bytes:
        return response_type(**(handler(request_type.FromString(request)) or {})).SerializePartialToString()

    return grpc.method_handlers_generic_handler(f"{PACKAGE}.{service}", {method: grpc.unary_unary_rpc_method_handler(call)})
