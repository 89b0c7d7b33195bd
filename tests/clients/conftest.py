"""The tests of a module share one cluster."""

from collections.abc import Iterator

import pytest

from nodes import Nodes, SecuredNodes
from scripts import Scripts, start_scripts


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    yield from _run(Nodes(tmp_path_factory.mktemp("kafka")))


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    yield from _run(SecuredNodes(tmp_path_factory.mktemp("kafka")))


@pytest.fixture(scope="module")
def scripts() -> Iterator[Scripts]:
    with start_scripts() as started:
        yield started


def _run(cluster: Nodes) -> Iterator[Nodes]:
    with cluster.running():
        yield cluster
