"""Celery, Dramatiq and sqs-consumer run jobs, repeat that of a killed worker, and dead-letter one that always fails."""

from base64 import b64decode
from pathlib import Path

import pytest

from deployment import Deployment
from endpoint import Endpoint, queue_name
from frameworks import FRAMEWORKS, Application

RECEIVES_MAX = 3
JOBS = [f"job-{number}" for number in range(30)]


@pytest.mark.parametrize("framework", ["celery", "dramatiq"])
def test_a_framework_creates_its_queue(deployment: Deployment, framework: str, tmp_path: Path) -> None:
    creator = deployment.principal(topic="create,read,write", group="read,alter")
    application = Application(framework, queue_name(), tmp_path / "journal")
    application.send(creator, *JOBS)
    with application.working(creator):
        application.await_jobs("finished", *JOBS)
        creator.await_empty(creator.sqs.get_queue_url(QueueName=application.queue)["QueueUrl"])


@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_the_job_of_a_killed_worker_runs_again(
    owner: Endpoint, sender: Endpoint, receiver: Endpoint, framework: str, tmp_path: Path
) -> None:
    application = Application(framework, queue_name(), tmp_path / "journal")
    url = owner.create_queue(application.queue, VisibilityTimeout=5)
    owner.create_queue(f"{application.queue}_dlq")
    with application.working(receiver):
        application.send(sender, *JOBS, "hanging")
        application.await_jobs("started", "hanging")
    with application.working(receiver):
        application.await_jobs("finished", *JOBS, "hanging")
        owner.await_empty(url)


@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_a_job_that_always_fails_is_dead_lettered(owner: Endpoint, framework: str, tmp_path: Path) -> None:
    """Dramatiq sends its retries and dead letters itself. The others rely on the redrive policy."""
    application = Application(framework, queue_name(), tmp_path / "journal")
    dead_letters = owner.create_queue(f"{application.queue}_dlq")
    redrive = {"deadLetterTargetArn": owner.arn(dead_letters), "maxReceiveCount": RECEIVES_MAX}
    url = owner.create_queue(application.queue, VisibilityTimeout=5, RedrivePolicy=redrive)
    with application.working(owner):
        application.send(owner, "failing", *JOBS)
        body = owner.await_message(dead_letters)["Body"]
        application.await_jobs("finished", *JOBS)
        owner.await_empty(url)
    assert "failing" in (body if framework == "sqs-consumer" else b64decode(body).decode())
    assert application.counts("started")["failing"] == RECEIVES_MAX
