"""A gRPC server on the port in its argument. Its messages are plain bytes, so it needs no generated code."""

import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc

VERSION = os.environ.get("VERSION", "").encode()


def echo(request: bytes, context: grpc.ServicerContext) -> bytes:
    context.set_trailing_metadata([("note-bin", dict(context.invocation_metadata()).get("note-bin", b""))])
    return VERSION + request


def fail(request: bytes, context: grpc.ServicerContext) -> None:
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, request.decode())


def chat(requests: Iterator[bytes], _: grpc.ServicerContext) -> Iterator[bytes]:
    return (VERSION + it for it in requests)


if __name__ == "__main__":
    unary = grpc.unary_unary_rpc_method_handler
    methods = {"Echo": unary(echo), "Fail": unary(fail), "Chat": grpc.stream_stream_rpc_method_handler(chat)}
    server = grpc.server(ThreadPoolExecutor(200), [grpc.method_handlers_generic_handler("Test", methods)])
    server.add_insecure_port(f"0.0.0.0:{sys.argv[1]}")
    server.start()
    server.wait_for_termination()
