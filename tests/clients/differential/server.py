"""One of the two clusters. The operations cannot tell which."""

import itertools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from scripts import Scripts
from wire import OK, Wire, error, wait

Observations = Iterator[tuple[str, object]]
MARKER = "marker"


@dataclass
class Server:
    wire: Wire
    scripts: Scripts
    directory: Path
    # The client properties of an administrator.
    login: str
    stop: Callable[[int], None]
    scram_bootstrap: str
    # The token of an administrator, if anonymous clients cannot manage access.
    token: str = ""
    # The names of Kafka's topic configs, with their types.
    config_types: dict[str, int] = field(default_factory=dict)
    _counter: Iterator[int] = field(default_factory=lambda: itertools.count(1_000_000))

    @property
    def bootstrap(self) -> str:
        return ",".join(self.wire.addresses.values())

    def topic(self, configs: Mapping[str, object] | None = None, replicas: tuple[int, ...] = (1, 2, 3)) -> str:
        """Creates a topic with one partition. Raises Rejected if the server does not accept it."""
        name = f"topic-{next(self._counter)}"
        if (code := error(self.wire.create(name, configs, replicas=[list(replicas)]))) != OK:
            raise Rejected(f"CreateTopics: {code}")
        wait(lambda: self.wire.configs(name))
        return name

    def settle(self) -> None:
        """Waits until all brokers have applied the earlier changes. Kafka reports a change before it takes effect."""
        self.wire.create(MARKER)
        for _ in range(2):
            value = str(next(self._counter))
            assert error(self.wire.alter(MARKER, "retention.ms", value)) == OK
            for node in self.wire.addresses:
                self._await_marker(node, value)

    def _await_marker(self, node: int, value: str) -> None:
        wait(lambda: (found := self.wire.configs(MARKER, node)) and found["retention.ms"].value == value)


class Rejected(Exception):
    pass


def attempt(operation: Callable[..., object], *arguments: object) -> object:
    """Returns the result of the operation, or the reason why it could not complete."""
    try:
        return operation(*arguments)
    except Rejected as rejection:
        return str(rejection)
    except ConnectionError:
        return "connection closed"
