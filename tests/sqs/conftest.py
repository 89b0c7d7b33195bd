"""The tests of a module share one cluster."""

from collections.abc import Iterator

import pytest

from deployment import Deployment, deploy
from endpoint import Endpoint
from nodes import SecuredNodes


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    with deploy(SecuredNodes(tmp_path_factory.mktemp("sqs"))) as deployed:
        yield deployed
    assert deployed.logs_with_tokens() == []


@pytest.fixture(scope="module")
def owner(deployment: Deployment) -> Endpoint:
    return deployment.principal(topic="create,read,write,alter,delete", group="read,alter,delete")


@pytest.fixture(scope="module")
def sender(deployment: Deployment) -> Endpoint:
    """Celery also reads the queue's length, which needs the group."""
    return deployment.principal(topic="write", group="describe")


@pytest.fixture(scope="module")
def receiver(deployment: Deployment) -> Endpoint:
    return deployment.principal(topic="read", group="read")
