"""The order system of docs/using/fan-out.md on three nodes with TLS and ACLs, while nodes and services are killed.

Checkout and refunds are the guide's Python programs, billing is in TypeScript, shipping uses Spring Cloud AWS, and mail is the
worker in proto/examples/go-worker. Each has only the permissions that shop.yaml gives it.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from threading import Event

import flotilla_client
import pytest
from programs import EXAMPLES, Program, python_example

from deployment import Deployment, deploy
from endpoint import ATTEMPTS, wait_until
from faults import NODES, kill_all_nodes, kill_node
from nodes import SecuredNodes
from record import IN_STOCK, SOLD_OUT, UNCONFIRMED, Record, trace_id

BUILT = Path(os.environ["FLOTILLA_TEST_FAN_OUT"])
ROUNDS = int(os.environ.get("FLOTILLA_TEST_KILLS", "3"))
QUEUES = ("billing", "shipping", "refunds", "mail")
ITEMS = [SOLD_OUT, *[IN_STOCK] * 9, UNCONFIRMED, *[IN_STOCK] * 9]
CUSTOMERS = 20
ORDER_INTERVAL_SECONDS = 0.2
# Customers pause while this many items in stock are on their way, so that a slow machine gets no backlog.
OPEN_ORDERS_MAX = 40
# The call in which each service is killed.
CALLS = {"billing": "charge", "shipping": "ship", "refunds": "refund"}


@dataclass(frozen=True)
class Order:
    item: str
    trace: str

    @property
    def outcome(self) -> str:
        return "order.refunded" if self.item == SOLD_OUT else "order.shipped"

    @property
    def events(self) -> set[str]:
        return {"order.placed", "order.paid", self.outcome}


class Shop(ExitStack):
    def __init__(self, deployment: Deployment, directory: Path) -> None:
        super().__init__()
        self.nodes, self.record = deployment.nodes, Record()
        self.orders: dict[int, Order] = {}
        self.items: Iterator[str] = itertools.cycle(ITEMS)
        self._deployment, self._directory, self._numbers = deployment, directory, itertools.count()
        self._services: dict[str, Program] = {}
        self._buyer: Future[None] | None = None

    def open(self) -> None:
        directory, cafile = self._directory, self.nodes.variables["FLOTILLA_CAFILE"]
        self.nodes.cli(f"apply {EXAMPLES}/shop/shop.yaml")
        self._tokens = {name: self.nodes.cli(f"token create {name}").strip() for name in ("checkout", *QUEUES)}
        self._partners = self.enter_context(self.record.serving())
        for source in (EXAMPLES / "shop/shop.py", Path(__file__).parent / "services/partners.py"):
            shutil.copy(source, directory)
        store = ["-keystore", f"{directory}/ca.p12", "-storepass", "changeit"]
        subprocess.check_call(["keytool", "-importcert", "-noprompt", "-file", cafile, *store])
        trust = [f"-Djavax.net.ssl.trustStore={directory}/ca.p12", "-Djavax.net.ssl.trustStorePassword=changeit"]
        self._commands = {
            "checkout": python_example("outbox.py", "relay", directory / "shop.db", "orders"),
            "billing": ["node", f"{BUILT}/billing.mjs"],
            "shipping": ["java", "-XX:TieredStopAtLevel=1", *trust, "-cp", f"{BUILT}/classes:{BUILT}/java/*", "shop.Shipping"],
            "refunds": [sys.executable, "-B", f"{directory}/shop.py", "refunds"],
            "mail": [f"{BUILT}/go-worker", "mail"],
        }
        storefront = Program(python_example("outbox.py", "serve", directory / "shop.db", 0), directory / "store", os.environ)
        self._port = int(self.enter_context(storefront).expect(r"listening on 127.0.0.1:(\d+)\n")[1])
        for name in self._commands:
            self._start(name)

    def replace(self, name: str) -> None:
        with self.record.during(CALLS[name]) if name in CALLS else ExitStack():
            self._services[name].kill()
        self._start(name)

    def place(self, item: str) -> int:
        order = Order(item, uuid.uuid4().hex)
        with closing(HTTPConnection("127.0.0.1", self._port)) as connection:
            headers = {"traceparent": f"00-{order.trace}-b7ad6b7169203331-01"}
            connection.request("POST", f"/customer-{len(self.orders) % CUSTOMERS}/{item}", headers=headers)
            number = int(json.load(connection.getresponse())["order"])
        self.orders[number] = order
        return number

    @contextmanager
    def buying(self) -> Iterator[None]:
        def buy() -> None:
            while not stopped.wait(ORDER_INTERVAL_SECONDS):
                if len(self._with_item(IN_STOCK) & self.unfinished()) < OPEN_ORDERS_MAX:
                    self.place(next(self.items))

        stopped = Event()
        with ThreadPoolExecutor(1) as pool:
            self._buyer = pool.submit(buy)
            try:
                yield
            finally:
                stopped.set()
        self._buyer.result()

    def mails(self) -> dict[int, dict[str, set[str]]]:
        """The trace IDs of each order's events, from the output of all mail workers so far."""
        mails: defaultdict[int, defaultdict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for log in self._directory.glob("mail-*"):
            for event, body, traceparent in re.findall(r" (order\.\w+) (\{.*\}) (\S*)\n", log.read_text()):
                mails[json.loads(body)["order"]][event].add(trace_id(traceparent))
        return {number: dict(events) for number, events in mails.items()}

    def unfinished(self) -> set[int]:
        mails = self.mails()
        return {number for number in self.orders.copy() if len(mails.get(number, {})) < 3}

    def await_progress(self) -> None:
        """Waits until five new orders have passed through the services."""
        earlier = set(self.orders.copy())
        self.wait("five new orders", lambda: len(set(self.orders.copy()) - earlier - self.unfinished()) >= 5)

    def await_outcomes(self, *items: str) -> None:
        self.wait(f"the orders of {items}", lambda: self.unfinished().isdisjoint(self._with_item(*items)))

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        def is_met() -> bool:
            if self._buyer and self._buyer.done():
                self._buyer.result()
            for name, service in self._services.items():
                assert service.process.poll() is None, f"{name} has exited"
            return condition()

        wait_until(is_met, lambda: f"{what}; these are unfinished: {sorted(self.unfinished())}")

    def _with_item(self, *items: str) -> set[int]:
        return {number for number, order in self.orders.copy().items() if order.item in items}

    def _start(self, name: str) -> None:
        token = self._tokens[name]
        variables = {key: os.environ[key] for key in ("PATH", "PYTHONPATH")} | self.nodes.variables
        variables |= self._deployment.with_token(token).variables
        variables |= {"FLOTILLA_TOKEN": token, "PARTNERS": self._partners, "AWS_MAX_ATTEMPTS": str(ATTEMPTS)}
        variables["SPRING_CLOUD_AWS_SQS_ENDPOINT"] = self._deployment.url
        log = self._directory / f"{name}-{next(self._numbers)}"
        self._services[name] = self.enter_context(Program(self._commands[name], log, variables))


@pytest.mark.timeout(1800)
def test_each_order_is_shipped_or_refunded_in_one_trace(tmp_path: Path) -> None:
    with deploy(nodes := SecuredNodes(tmp_path)) as deployment, Shop(deployment, tmp_path) as shop:
        shop.open()
        with shop.buying():
            shop.await_progress()
            for node in itertools.islice(itertools.cycle(NODES), ROUNDS):
                with kill_node(nodes, node):
                    shop.await_progress()
                for name in ("checkout", "billing", "shipping", "mail", "refunds"):
                    shop.replace(name)
                    shop.await_progress()
            kill_all_nodes(nodes)
            nodes.start()
            shop.await_progress()
            # Without successful jobs between them, the failing ones would open the circuit breaker.
            shop.items = itertools.chain([SOLD_OUT], itertools.repeat(IN_STOCK))
            shop.await_progress()
            shop.await_outcomes(SOLD_OUT, UNCONFIRMED)
        shop.await_outcomes(IN_STOCK)
        check_cluster(shop)
    check_record(shop)
    assert deployment.logs_with_tokens() == []
    repeated = {action: sum(len(each) > 1 for each in calls.values()) for action, calls in shop.record.calls.items()}
    print(f"orders: {Counter(order.item for order in shop.orders.values())}; orders with a repeated call: {repeated}")


def check_record(shop: Shop) -> None:
    orders, calls = shop.orders, shop.record.calls
    assert shop.record.shipped.isdisjoint(calls["refund"]), "an order was both shipped and refunded"
    assert shop.record.shipped == {number for number, order in orders.items() if order.item != SOLD_OUT}
    everything = {IN_STOCK, SOLD_OUT, UNCONFIRMED}
    expected = {"charge": everything, "ship": everything, "cancel": {SOLD_OUT, UNCONFIRMED}, "refund": {SOLD_OUT}}
    for action, items in expected.items():
        traces = {number: set(each) for number, each in calls[action].items()}
        assert traces == {number: {order.trace} for number, order in orders.items() if order.item in items}, action
    for action in CALLS.values():
        assert any(len(each) > 1 for each in calls[action].values()), f"no kill has repeated a call of {action}"
    assert shop.mails() == {number: {event: {order.trace} for event in order.events} for number, order in orders.items()}


def check_cluster(shop: Shop) -> None:
    endpoints, cafile, token = (shop.nodes.variables[f"FLOTILLA_{name}"] for name in ("ENDPOINTS", "CAFILE", "TOKEN"))
    with flotilla_client.connect(endpoints, cafile=cafile, token=token) as client:
        shop.wait("empty queues", lambda: not any(client.queue_depth(name).depth for name in QUEUES))
        shop.wait("the removal of the handled dead letters", lambda: not client.list_dead_letters("shipping"))
        assert [client.list_dead_letters(name) for name in ("billing", "refunds", "mail")] == [[], [], []]
        with client.reader("orders", until_end=True) as reader:
            stored = Counter((json.loads(record.value or b"")["order"], record.routing_key) for record in reader)
    assert stored == {(number, event): 1 for number, order in shop.orders.items() for event in order.events}

    # A node keeps its spans in memory, so only an order from after the kills has all of them.
    last = [order for order in shop.orders.values() if order.item == SOLD_OUT][-1]
    print(shop.nodes.cli(f"trace {last.trace}"))
    spans = [json.loads(line) for line in shop.nodes.cli(f"trace {last.trace} -o jsonl").splitlines()]
    assert {span["attributes"].get("messaging.consumer.group.name") for span in spans} >= set(QUEUES)
