"""A TCP proxy on loopback, which makes a node unresponsive to a client that uses `forward`."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Self


class Proxy:
    def __init__(self, target: str) -> None:
        host, port = target.rsplit(":", 1)
        self._target = host, int(port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._connections: list[socket.socket] = []
        self._running = threading.Event()
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Delays all bytes until the end of the block."""
        self._running.clear()
        try:
            yield
        finally:
            self.resume()

    def resume(self) -> None:
        self._running.set()

    def __enter__(self) -> Self:
        self.resume()
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        for connection in [self._listener, *self._connections]:
            with suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, node = self._listener.accept()[0], socket.create_connection(self._target)
                self._connections += [client, node]
                for source, sink in ((client, node), (node, client)):
                    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._copy, args=(source, sink), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                self._running.wait()
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)
