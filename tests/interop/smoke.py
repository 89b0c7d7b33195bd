"""Shows without a node that the installed package loads its native module, opens a connection and reports the failure."""

import socket
import threading

import flotilla_client

accepted = threading.Event()


def hang_up(server: socket.socket) -> None:
    while True:
        connection, _ = server.accept()
        accepted.set()
        connection.close()


server = socket.create_server(("127.0.0.1", 0))
threading.Thread(target=hang_up, args=[server], daemon=True).start()
try:
    flotilla_client.connect(f"127.0.0.1:{server.getsockname()[1]}", connect_timeout=3)
except flotilla_client.FlotillaError as error:
    assert accepted.is_set(), f"the client did not connect: {error}"
    print(f"Python: the native module works, and reports: {error}")
else:
    raise AssertionError("a closed connection was not reported")
