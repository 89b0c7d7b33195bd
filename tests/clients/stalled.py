"""Clients on raw sockets that send a request, and accept only the start of its response."""

import select
import socket
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import hpack

# The outcomes of a reader. Any other outcome is the description of an error.
WAITING, STALLED, SERVED, OVERLOADED, CUT_OFF = OUTCOMES = ("waiting", "stalled", "served", "overloaded", "cut off")

# Enough for an error, and less than any record.
WINDOW_BYTES = 1024
# Their windows fit in the connection's initial window.
STREAMS_PER_CONNECTION = 50
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY = 0, 1, 3, 4, 6, 7
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE = 4
ENHANCE_YOUR_CALM = 11
GRPC_OUTCOMES = {"0": WAITING, "8": OVERLOADED}
# Kafka has no code for overload, so a fetch gets the retriable KAFKA_STORAGE_ERROR.
KAFKA_OUTCOMES = {0: WAITING, 56: OVERLOADED}


@dataclass
class Call:
    method: str
    request: Any
    is_stream: bool = False
    # Returns the outcome for a response that fits in the window, and therefore has no records.
    classify: Callable[[bytes], str] = lambda _: WAITING
    outcome: str = WAITING
    received: bytes = b""

    def receive(self, data: bytes) -> None:
        self.received += data
        while len(self.received) >= 5:
            end = 5 + int.from_bytes(self.received[1:5])
            if end > WINDOW_BYTES:
                self.update(STALLED)
            if end > len(self.received):
                return
            self.update(self.classify(self.received[5:end]))
            self.received = self.received[end:]

    def update(self, outcome: str) -> None:
        """Keeps the first error."""
        if outcome != WAITING and self.outcome in OUTCOMES:
            self.outcome = outcome


class GrpcConnection:
    """Responds to pings like a live client, but never sends WINDOW_UPDATE."""

    def __init__(self, port: int, calls: Sequence[Call], forward: bool) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self._calls = {2 * index + 1: call for index, call in enumerate(calls)}
        self._decoder, encoder = hpack.Decoder(), hpack.Encoder()
        self._received = b""
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self._send(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, WINDOW_BYTES))
        for stream, call in self._calls.items():
            headers = {":method": "POST", ":scheme": "http", ":authority": "127.0.0.1", ":path": f"/flotilla.v1.{call.method}"}
            headers |= {"content-type": "application/grpc", "te": "trailers"}
            if forward:
                headers["flotilla-forward"] = "true"
            self._send(HEADERS, END_HEADERS, stream, encoder.encode(headers))
            message = call.request.SerializeToString()
            self._send(DATA, 0 if call.is_stream else END_STREAM, stream, len(message).to_bytes(5) + message)

    def poll(self) -> list[str]:
        try:
            while data := self.socket.recv(1 << 16, socket.MSG_DONTWAIT):
                self._received += data
                while len(self._received) >= (end := 9 + int.from_bytes(self._received[:3])):
                    frame, self._received = self._received[:end], self._received[end:]
                    self._handle(frame[3], frame[4], int.from_bytes(frame[5:9]), frame[9:])
            self._fail("connection closed")
        except BlockingIOError:
            pass
        except ConnectionError:
            self._fail("connection reset")
        return [call.outcome for call in self._calls.values()]

    def _handle(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind in (SETTINGS, PING) and not flags & ACK:
            self._send(kind, ACK, 0, payload if kind == PING else b"")
        elif kind == DATA:
            self._calls[stream].receive(payload)
        elif kind == HEADERS:
            headers = dict(self._decoder.decode(payload))
            if status := headers.get("grpc-status"):
                self._calls[stream].update(GRPC_OUTCOMES.get(status, f"status {status}: {headers.get('grpc-message')}"))
        elif kind == RST_STREAM and (code := int.from_bytes(payload)):
            self._calls[stream].update(CUT_OFF if code == ENHANCE_YOUR_CALM else f"RST_STREAM {code}")
        elif kind == GOAWAY:
            self._fail(f"GOAWAY {int.from_bytes(payload[4:8])} {payload[8:]!r}")

    def _fail(self, error: str) -> None:
        for call in self._calls.values():
            call.update(error)

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)


class TcpConnection:
    """Only peeks at the response. It remains stalled after an orderly close, because the FIN follows the unsent data."""

    def __init__(self, port: int, request: bytes, classify: Callable[[bytes], str]) -> None:
        self._classify, self._outcome = classify, WAITING
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * WINDOW_BYTES)
        # With loopback's segment size, the node's send buffer would take megabytes of each response.
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, WINDOW_BYTES)
        self.socket.connect(("127.0.0.1", port))
        self.socket.sendall(request)
        self._poller = select.poll()
        self._poller.register(self.socket, select.POLLIN | select.POLLRDHUP)

    def poll(self) -> list[str]:
        for _, events in self._poller.poll(0):
            if self._outcome == WAITING:
                try:
                    start = self.socket.recv(8 * WINDOW_BYTES, socket.MSG_PEEK)
                except ConnectionError:
                    start = b""
                self._outcome = self._classify(start) if start else "closed without a response"
            if self._outcome == STALLED and events & select.POLLRDHUP:
                self._outcome = CUT_OFF
        return [self._outcome]


def http_outcome(overloaded: Sequence[bytes], start: bytes) -> str:
    head, separator, body = start.partition(b"\r\n\r\n")
    if not separator:
        return WAITING
    status = head.split()[1]
    if status != b"200":
        return OVERLOADED if status in overloaded else f"HTTP {status.decode()}: {body[:200]!r}"
    if b"content-length: %d" % len(body) in head.lower().splitlines():
        return SERVED if len(body) > WINDOW_BYTES else WAITING
    return STALLED


def kafka_outcome(request: Any, start: bytes) -> str:
    size = int.from_bytes(start[:4])
    if size > WINDOW_BYTES:
        return STALLED
    if len(start) < 4 + size:
        return WAITING
    response = request.header.get_response_class().decode(start[4:], header=True)
    code = response.error_code or response.responses[0].partitions[0].error_code
    return KAFKA_OUTCOMES.get(code, f"Kafka error {code}")
