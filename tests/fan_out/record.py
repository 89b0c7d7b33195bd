"""The bank and the warehouse of the order system. Their record of the calls is independent of the cluster.

A call is POST /ACTION/ORDER/ITEM. The warehouse ships or cancels an order, whichever is requested first. The bank refunds any order.
"""

import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Lock, Thread

from endpoint import wait_until

IN_STOCK = "book"
SOLD_OUT = "unicorn"
# The warehouse ships this item, but responds with an error every time.
UNCONFIRMED = "vase"
# Keeps calls in flight when a node is killed.
CALL_SECONDS = 0.05


class Record:
    def __init__(self) -> None:
        # The trace IDs of each order's calls, by action.
        self.calls: defaultdict[str, defaultdict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
        self.shipped: set[int] = set()
        self._cancelled: set[int] = set()
        self._lock = Lock()
        # The next call of one of these actions gets no response until the event is set.
        self._holds: dict[str, Event] = {}

    @contextmanager
    def serving(self) -> Iterator[str]:
        """Yields the URL."""
        call = self._call

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                _, action, order, item = self.path.split("/")
                status = call(action, int(order), item, trace_id(self.headers.get("traceparent", "")))
                with suppress(OSError):
                    self.send_response(status)
                    self.send_header("Content-Length", "0")
                    self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()

    @contextmanager
    def during(self, action: str) -> Iterator[None]:
        """The block runs when a call has taken effect, and before its response."""
        ended = self._holds[action] = Event()
        try:
            wait_until(lambda: action not in self._holds, lambda: f"a call of {action}")
            yield
        finally:
            ended.set()

    def _call(self, action: str, order: int, item: str, trace: str) -> HTTPStatus:
        with self._lock:
            self.calls[action][order].append(trace)
            status, hold = self._apply(action, order, item), self._holds.pop(action, None)
        if hold:
            hold.wait()
        time.sleep(CALL_SECONDS)
        return status

    def _apply(self, action: str, order: int, item: str) -> HTTPStatus:
        if action == "ship":
            if item == SOLD_OUT or order in self._cancelled:
                return HTTPStatus.CONFLICT
            self.shipped.add(order)
            return HTTPStatus.GATEWAY_TIMEOUT if item == UNCONFIRMED else HTTPStatus.OK
        if action == "cancel":
            if order in self.shipped:
                return HTTPStatus.CONFLICT
            self._cancelled.add(order)
        return HTTPStatus.OK


def trace_id(traceparent: str) -> str:
    return traceparent[3:35]
