"""The Python package's outbox example stores one event for each committed order, while every process is killed in turn.

An order's item is also its trace ID. Two relays run at all times, so that the standby takes over after a kill.
"""

import itertools
import json
import os
import random
import sqlite3
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Event

import pytest
from programs import Program, python_example, until

from faults import NODES, kill_all_nodes, kill_node
from nodes import Nodes

ROUNDS = 6
CUSTOMERS = 20
BUYERS = 2
ORDER_INTERVAL_SECONDS = 0.01
HOLDING = "holding the lock"


class Shop(ExitStack):
    def __init__(self, nodes: Nodes, directory: Path) -> None:
        super().__init__()
        self.nodes, self.topic = nodes, nodes.create_topic("--dedup-window 1h")
        self.confirmed: list[str] = []
        self._directory, self._numbers = directory, itertools.count()
        self._database = directory / "shop.db"
        self._start_service()
        self._relays = [self._start("relay", self.topic) for _ in range(2)]
        self.db = self.enter_context(closing(sqlite3.connect(self._database, timeout=60, isolation_level=None)))

    @contextmanager
    def buying(self) -> Iterator[None]:
        stopped = Event()
        with ThreadPoolExecutor(BUYERS) as pool:
            buyers = [pool.submit(self._buy, stopped) for _ in range(BUYERS)]
            try:
                yield
            finally:
                stopped.set()
            for buyer in buyers:
                buyer.result()

    def kill_service(self) -> None:
        self._service.kill()
        self._start_service()

    def kill_relay(self) -> None:
        active = until("a relay with the lock", lambda: [relay for relay in self._relays if HOLDING in relay.output])
        assert len(active) == 1, "two relays hold the lock"
        assert active[0].process.poll() is None, "the relay has exited"
        active[0].kill()
        self._relays.remove(active[0])
        self._relays.append(self._start("relay", self.topic))

    def kill_relay_before_deletion(self) -> None:
        """Holds the database's write lock until an event is both in the topic and in the outbox, which forces a resend."""

        def lock_rows() -> list[tuple[str]]:
            self.db.execute("BEGIN IMMEDIATE")
            if not (rows := self.db.execute("SELECT value FROM outbox").fetchall()):
                self.db.rollback()
            return rows

        pending = {value for (value,) in until("a row in the outbox", lock_rows)}
        try:
            consume = f"consume {self.topic} -o start --until-end"
            until("a stored event that is still in the outbox", lambda: pending & set(self.nodes.cli(consume).splitlines()))
            self.kill_relay()
        finally:
            self.db.rollback()

    def await_orders(self) -> None:
        wanted = len(self.confirmed) + 20
        until("20 more orders", lambda: len(self.confirmed) >= wanted)

    def await_relay(self) -> None:
        """Waits for new orders, and then until all rows that exist by then are sent."""
        self.await_orders()
        pending = self.outbox()
        until(f"the relay to send {len(pending)} rows", lambda: pending.isdisjoint(self.outbox()))

    def outbox(self) -> set[str]:
        return {message_id for (message_id,) in self.db.execute("SELECT message_id FROM outbox")}

    def _buy(self, stopped: Event) -> None:
        while not stopped.wait(ORDER_INTERVAL_SECONDS):
            item = uuid.uuid4().hex
            with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", self._port)) as connection:
                connection.request(
                    "POST", f"/{random.randrange(CUSTOMERS)}/{item}", headers={"traceparent": _traceparent(item)}
                )
                assert connection.getresponse().status == 201
                self.confirmed.append(item)

    def _start_service(self) -> None:
        self._service = self._start("serve", "0")
        self._port = int(self._service.expect(r"listening on 127.0.0.1:(\d+)\n")[1])

    def _start(self, role: str, argument: str) -> Program:
        command = python_example("outbox.py", role, self._database, argument)
        log = self._directory / f"{role}-{next(self._numbers)}"
        return self.enter_context(Program(command, log, os.environ | self.nodes.variables))


def _traceparent(item: str) -> str:
    return f"00-{item}-b7ad6b7169203331-01"


@pytest.mark.timeout(1200)
def test_each_committed_order_has_exactly_one_event(nodes: Nodes, tmp_path: Path) -> None:
    with Shop(nodes, tmp_path) as shop:
        with shop.buying():
            for node in itertools.islice(itertools.cycle(NODES), ROUNDS):
                for kill in (shop.kill_service, shop.kill_relay, shop.kill_relay_before_deletion):
                    shop.await_relay()
                    time.sleep(random.uniform(0, 0.2))  # Varies the point at which the process dies.
                    kill()
                with kill_node(nodes, node):
                    shop.await_relay()
                kill_all_nodes(nodes)
                # These orders are committed during the outage, by a service that does not live to see its end.
                shop.await_orders()
                shop.kill_service()
                if node != NODES[0]:
                    shop.kill_relay()
                nodes.start()
            shop.await_relay()
        until("an empty outbox", lambda: not shop.outbox())
        orders = shop.db.execute("SELECT customer, id, item FROM orders ORDER BY customer, id").fetchall()
    events = []
    for row in nodes.final_rows(shop.topic):
        event = json.loads(row.value or b"")
        assert dict(row.headers)["traceparent"] == _traceparent(event["item"]).encode()
        events.append(((row.key or b"").decode(), event["order"], event["item"]))
    assert set(shop.confirmed) <= {item for _, _, item in orders}
    # The sort is stable, so it keeps each customer's events in the order of the log.
    assert sorted(events, key=lambda event: event[0]) == orders
    print(f"{len(orders)} orders have one event each; {len(shop.confirmed)} of them were confirmed")
