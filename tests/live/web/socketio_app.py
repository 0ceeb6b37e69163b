"""A Socket.IO server with its defaults. Only the instance that has opened a session knows it."""

import uuid

import socketio

INSTANCE = uuid.uuid4().hex

server = socketio.AsyncServer(async_mode="asgi")
server.on("echo", lambda _, text: [INSTANCE, text])
application = socketio.ASGIApp(server, static_files={"/up": __file__})
