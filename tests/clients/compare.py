"""The differential test: Apache Kafka and Flotilla get the same operations, and differ only as documented.

FLOTILLA_TEST_KAFKA_OBSERVATIONS names a file that caches Kafka's side. An entry is replaced when its module changes.
FLOTILLA_TEST_DIFFERENCES names another page with the reviewed list.
"""

import hashlib
import json
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from apache import start_kafka
from differential import (
    access,
    access_requests,
    command_list,
    commands,
    configs,
    defaults,
    effects,
    limits,
    outage,
    output,
    retention,
    reviewed,
    shares,
)
from differential.server import Server
from messages import Connection, values
from nodes import Nodes
from scripts import Scripts, admin_properties
from wire import Wire

# The outage is last, because its node stays stopped.
SECTIONS = {
    module.__name__.split(".")[1]: module
    for module in (commands, configs, effects, retention, defaults, limits, shares, access, outage)
}
HELPERS = {commands: (command_list, output), access: (access_requests,)}
# Only the timers differ from the defaults.
KAFKA_SETTINGS = {
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 500,
    "log.initial.task.delay.ms": 0,
    "group.initial.rebalance.delay.ms": 0,
    "group.share.heartbeat.interval.ms": 500,
    "group.share.min.heartbeat.interval.ms": 500,
}
FLOTILLA_SETTINGS = "[broker]\nretention_interval = '500ms'\nbalance_moves = 0"


class Reference:
    """Kafka's observations. The cluster starts when one is not cached."""

    def __init__(self, start: Callable[[], Server]) -> None:
        self._server = cache(start)
        self._file = os.environ.get("FLOTILLA_TEST_KAFKA_OBSERVATIONS")
        self._cache = json.loads(Path(self._file).read_text()) if self._file and Path(self._file).exists() else {}

    def config_types(self) -> Any:
        def describe(server: Server) -> object:
            return {name: config.config_type for name, config in sorted(server.wire.configs(server.topic()).items())}

        return self._cached("config types", [], describe)

    def observations(self, section: str) -> Any:
        module, types = SECTIONS[section], self.config_types()
        return self._cached(section, [module, *HELPERS.get(module, ())], lambda server: observe(section, server, types))

    def _cached(self, key: str, modules: list[ModuleType], compute: Callable[[Server], object]) -> Any:
        version = hashlib.sha256(b"".join(Path(str(module.__file__)).read_bytes() for module in modules)).hexdigest()
        if self._cache.get(key, {}).get("version") != version:
            self._cache[key] = {"version": version, "value": compute(self._server())}
            if self._file:
                Path(self._file).write_text(json.dumps(self._cache, indent=1))
        return self._cache[key]["value"]


@pytest.fixture(scope="module")
def reference(tmp_path_factory: pytest.TempPathFactory, scripts: Scripts) -> Iterator[Reference]:
    directory = tmp_path_factory.mktemp("apache")
    with ExitStack() as stack:

        def start() -> Server:
            kafka = stack.enter_context(start_kafka(directory, scripts, 3, KAFKA_SETTINGS))
            wire = stack.enter_context(closing(Wire(kafka.bootstrap)))
            return Server(wire, scripts, directory, "", kafka.stop, kafka.scram_bootstrap)

        yield Reference(start)


@pytest.fixture(scope="module")
def flotilla(tmp_path_factory: pytest.TempPathFactory, scripts: Scripts) -> Iterator[Server]:
    nodes = Nodes(tmp_path_factory.mktemp("flotilla"))
    nodes.settings = FLOTILLA_SETTINGS
    login = admin_properties(nodes)
    try:
        nodes.start()
        # The cases depend on the leaders and the placement that they request.
        nodes.cli("cluster balance off")
        token = nodes.variables["FLOTILLA_TOKEN"]
        with closing(Wire(nodes.bootstrap)) as wire:
            yield Server(
                wire, scripts, nodes.directory, login, lambda node: nodes.control("kill", str(node)), nodes.bootstrap, token
            )
    finally:
        nodes.control("down")
        for data in nodes.directory.glob("state/node-*/data"):
            shutil.rmtree(data)


def test_the_access_matrix_has_every_api(flotilla: Server) -> None:
    with closing(Connection(flotilla.wire.addresses[1])) as connection:
        assert set(values(connection.call("ApiVersions", 2, {}), "ApiKey")) == access.covered_keys()


@pytest.mark.timeout(900)
@pytest.mark.parametrize("section", SECTIONS)
def test_only_reviewed_differences_exist(
    section: str, reference: Reference, flotilla: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    expected = reference.observations(section)
    actual = observe(section, flotilla, reference.config_types())
    differing = [case for case in expected | actual if expected.get(case) != actual.get(case)]
    patterns = [pattern for pattern in reviewed.patterns() if pattern.startswith(f"{section}/")]
    unlisted = [case for case in differing if not any(reviewed.matches(pattern, case) for pattern in patterns)]
    obsolete = [pattern for pattern in patterns if not any(reviewed.matches(pattern, case) for case in differing)]
    with capsys.disabled():
        print(f"\n{section}: {len(differing)} of {len(expected)} cases differ")
        for case in differing:
            print("NEW   " if case in unlisted else "listed", case, contrast(expected.get(case, ""), actual.get(case, "")))
    if section == "access":
        # A producer ID grants nothing.
        granting = [case for case in differing if not case.endswith("/InitProducerId")]
        assert [case for case in granting if access.is_wider(expected[case], actual[case])] == [], "wider than in Kafka"
    if unlisted or obsolete:
        pytest.fail(f"{len(unlisted)} differences are not in {reviewed.PAGE}; listed, but equal: {obsolete}", pytrace=False)


def test_each_reviewed_pattern_names_a_section() -> None:
    assert [pattern for pattern in reviewed.patterns() if pattern.split("/")[0] not in SECTIONS] == []


def observe(section: str, server: Server, config_types: dict[str, int]) -> dict[str, str]:
    server.config_types = config_types
    return {f"{section}/{case}": str(observation) for case, observation in SECTIONS[section].observe(server)}


def contrast(kafka: str, flotilla: str) -> str:
    """Shows only the lines that the other side lacks."""
    if "\n" not in kafka + flotilla:
        return f" Kafka: {kafka}  Flotilla: {flotilla}"
    left, right = kafka.splitlines(), flotilla.splitlines()
    lines = [f"Kafka:    {line}" for line in left if line not in right] + [
        f"Flotilla: {line}" for line in right if line not in left
    ]
    return "".join(f"\n         {line}" for line in dict.fromkeys(lines))
