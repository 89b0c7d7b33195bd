"""Celery on `flotilla://`, against three nodes with TLS and ACLs. drivers/celery_transport_app.py describes the tasks."""

import json
import os
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from subprocess import Popen
from typing import Any

import flotilla_client as fc
import flotilla_client.celery
import pytest
from celery import Celery
from kombu import Exchange, Queue
from kombu.exceptions import OperationalError

from endpoint import Endpoint, free_port, queue_name, wait_until
from nodes import Nodes, SecuredNodes

WORDS = [f"plain-{number}" for number in range(40)]
LATE = {"task_acks_late": True}
SHORT_LEASE = {"broker_transport_options": {"queue_options": {"lease": 2}}}


class Application:
    """This process sends the tasks. The connection settings come from the environment."""

    def __init__(self, client: fc.Client, directory: Path) -> None:
        self.client, self.directory, self.queue = client, directory, queue_name()
        self.settings: dict[str, Any] = {"broker_url": "flotilla://", "task_default_queue": self.queue}
        (directory / "journal").touch()

    def celery(self, **settings: Any) -> Any:
        app = Celery(set_as_current=False)
        app.conf.update(self.settings | settings)
        return app

    def send(self, *words: str, **options: Any) -> list[str]:
        """Returns the tasks' IDs."""
        app = self.celery()
        with app.connection_for_write() as connection:
            return [app.send_task("run", [word], connection=connection, **options).id for word in words]

    def working(self, *options: str) -> AbstractContextManager[Popen[str]]:
        return self.running("-m", "celery", "--quiet", "-A", "celery_transport_app", "worker", "-c", "2", *options)

    def running(self, *arguments: str) -> AbstractContextManager[Popen[str]]:
        variables = {name: value for name, value in os.environ.items() if name.startswith(("FLOTILLA_", "PYTHONPATH"))}
        variables |= {"DIRECTORY": str(self.directory), "SETTINGS": json.dumps(self.settings), "C_FORCE_ROOT": "1"}
        return Endpoint("").running([sys.executable, *arguments], env=variables)

    def events(self, kind: str) -> list[str]:
        lines = (self.directory / "journal").read_text().split("\n")[:-1]
        return [line.removeprefix(f"{kind} ") for line in lines if line.startswith(kind)]

    def await_events(self, kind: str, *words: str) -> None:
        wait_until(lambda: set(words) <= set(self.events(kind)), lambda: f"{set(words) - set(self.events(kind))} to be {kind}")

    def depth(self) -> fc.QueueDepth:
        return self.client.queue_depth(self.queue)

    def await_depth(self, **counts: int) -> None:
        def matches(depth: fc.QueueDepth) -> bool:
            return all(getattr(depth, state) == count for state, count in counts.items())

        wait_until(lambda: matches(self.depth()), lambda: f"{counts} in {self.depth()}")

    def end_waiting(self) -> None:
        (self.directory / "continue").touch()


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with SecuredNodes(tmp_path_factory.mktemp("celery")).running() as running:
        yield running


@pytest.fixture
def app(nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Application]:
    for name, value in nodes.variables.items():
        monkeypatch.setenv(name, value)
    with fc.connect() as client:
        yield Application(client, tmp_path)


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
def test_each_pool_runs_every_task_once(app: Application, pool: str) -> None:
    app.send(*WORDS, "parent", "retried")
    assert app.depth().depth == len(WORDS) + 2
    with app.working("--pool", pool) as worker:
        app.await_events("finished", *WORDS, "child", "retried")
        worker.terminate()
        assert worker.wait() == 0
    assert Counter(app.events("started")) == Counter([*WORDS, "parent", "child", "retried", "retried"])
    assert app.depth().depth == 0


def test_a_worker_creates_and_consumes_several_queues(app: Application) -> None:
    other = f"{app.queue}.reports"
    with app.working("--pool", "solo", "--queues", f"{app.queue},{other}"):
        wait_until(lambda: {app.queue, other} <= {each.name for each in app.client.list_queues()}, lambda: "both queues")
        app.send("plain-1")
        app.send("plain-2", queue=other)
        app.await_events("finished", "plain-1", "plain-2")


def test_binary_compressed_and_large_arguments_are_unchanged(app: Application) -> None:
    app.settings["accept_content"] = ["json", "pickle"]
    cases: dict[str, tuple[object, dict[str, str]]] = {
        "payload-pickled": (bytes(range(256)), {"serializer": "pickle"}),
        "payload-compressed": ("é" * 1000, {"compression": "zlib"}),
        "payload-large": ("x" * 900_000, {}),
    }
    with (celery := app.celery()).connection_for_write() as connection:
        for word, (payload, options) in cases.items():
            celery.send_task("run", [word, payload], connection=connection, **options)
        with pytest.raises(fc.InvalidArgumentError):
            celery.send_task("run", ["payload", "x" * 2_000_000], connection=connection)
    with app.working("--pool", "solo"):
        app.await_events("finished", *cases)
    for word, (payload, _) in cases.items():
        assert (app.directory / word).read_text() == repr(payload)


def test_the_cluster_holds_a_delayed_task_which_its_id_cancels(app: Application) -> None:
    tomorrow = datetime.now(UTC) + timedelta(days=1)
    ids = [*app.send("plain-aware", eta=tomorrow), *app.send("plain-naive", eta=tomorrow.replace(tzinfo=None))]
    (early,) = app.send("plain-early", eta=tomorrow)
    app.client.retry_job(app.queue, next(app.client.list_jobs(app.queue, key=early)))
    app.send("plain-soon", countdown=1)
    app.send("plain-past", eta=tomorrow - timedelta(days=2))
    with app.working("--pool", "solo"):
        app.await_events("finished", "plain-early", "plain-soon", "plain-past")
        app.await_depth(delayed=2, depth=2)
        for task_id in ids:
            (job,) = app.client.list_jobs(app.queue, key=task_id)
            assert job.due
            assert tomorrow - timedelta(minutes=30) < job.due < tomorrow + timedelta(minutes=30)
            assert app.client.cancel_jobs(app.queue, key=task_id).cancelled == 1


def test_priorities_apply_to_a_queue_that_is_declared_with_them(app: Application) -> None:
    app.settings |= {"task_queue_max_priority": 10, "worker_prefetch_multiplier": 1}
    app.send("plain-default")
    for priority in (1, 10, 5):
        app.send(f"plain-{priority}", priority=priority)
    with app.working("--pool", "solo", "-c", "1"):
        app.await_events("finished", "plain-default")
    assert app.events("started") == ["plain-10", "plain-5", "plain-1", "plain-default"]


def test_rejected_unknown_and_foreign_messages_become_dead_letters(app: Application) -> None:
    app.settings |= LATE | {"task_acks_on_failure_or_timeout": False}
    app.send("requeued", "poisoned", "rejected", "failing")
    with (celery := app.celery()).connection_for_write() as connection:
        celery.send_task("unknown", connection=connection)
    for headers in ({}, {"celery": "{"}, {"celery": "[]"}, {"celery": '{"properties": {}, "headers": 7}'}):
        app.client.queue(app.queue).send("foreign", headers=headers)
    with app.working("--pool", "solo"):
        app.await_depth(depth=0)
    assert Counter(app.events("started")) == {"requeued": 2, "poisoned": 20, "rejected": 1, "failing": 1}
    assert set(app.events("redelivered")) == {"requeued", "poisoned"}
    assert Counter(letter.reason for letter in app.client.list_dead_letters(app.queue)) == {
        "the Celery worker requeued the task": 1,
        "the Celery worker rejected the task": 3,
        "not a Celery message: the header celery is missing or invalid": 4,
    }


def test_a_lease_is_extended_while_its_task_runs(app: Application) -> None:
    """The task blocks the worker's only thread until its lease has been extended beyond twice its length."""
    app.settings |= LATE | SHORT_LEASE
    (task_id,) = app.send("waiting")

    def expiry() -> datetime:
        (job,) = app.client.list_jobs(app.queue, key=task_id)
        assert (job.state, job.attempts) == ("running", 1)
        assert job.lease_expires
        return job.lease_expires

    with app.working("--pool", "solo"):
        app.await_events("started", "waiting")
        first = expiry()
        wait_until(lambda: expiry() > first + timedelta(seconds=4), lambda: "extensions")
        app.end_waiting()
        app.await_depth(depth=0)
    assert app.events("started") == ["waiting"]


def test_a_warm_shutdown_acknowledges_running_tasks_and_releases_prefetched_ones(app: Application) -> None:
    app.settings |= LATE | {"worker_prefetch_multiplier": 2}
    app.send("waiting-1", "waiting-2", *WORDS[:8])
    with app.working() as worker:
        app.await_events("started", "waiting-1", "waiting-2")
        app.await_depth(acquired=4, available=6)
        worker.terminate()
        app.await_events("stopping", "worker")
        app.end_waiting()
        assert worker.wait() == 0
    assert sorted(app.events("finished")) == ["waiting-1", "waiting-2"]
    assert [(job.state, job.attempts) for job in app.client.list_jobs(app.queue)] == [("finished", 0)] * 2 + [
        ("waiting", 0)
    ] * 8


def test_tasks_that_were_leased_ahead_are_released_when_tasks_become_slow(app: Application) -> None:
    app.settings |= LATE | {"worker_prefetch_multiplier": 2, "broker_transport_options": {"queue_options": {"partitions": 1}}}
    words = [f"plain-{index}" for index in range(300)]
    app.send(*words[:200], "waiting-1", "waiting-2", *words[200:])
    with app.working():
        app.await_events("started", "waiting-1", "waiting-2")
        app.await_depth(acquired=4)
        app.end_waiting()
        app.await_depth(depth=0)
    assert sorted(app.events("finished")) == sorted([*words, "waiting-1", "waiting-2"])


@pytest.mark.parametrize("is_late", [True, False])
def test_the_task_of_a_killed_worker_runs_again_only_with_acks_late(app: Application, is_late: bool) -> None:
    app.settings |= SHORT_LEASE | {"task_acks_late": is_late}
    app.send("waiting")
    with app.working():
        app.await_events("started", "waiting")
        app.await_depth(depth=int(is_late))
    app.end_waiting()
    app.send("plain")
    with app.working():
        app.await_events("finished", "plain", *["waiting"] * is_late)
        app.await_depth(depth=0)
    assert app.events("started").count("waiting") == 1 + is_late


def test_replaced_children_run_and_send_tasks(app: Application) -> None:
    app.settings |= LATE | {"task_reject_on_worker_lost": True, "worker_max_tasks_per_child": 2}
    parents = [f"parent-{number}" for number in range(6)]
    children = [word.replace("parent", "child") for word in parents]
    app.send("crashing", *parents)
    with app.working() as worker:
        app.await_events("finished", "crashing", *children)
        worker.terminate()
        assert worker.wait() == 0
    assert Counter(app.events("started")) == Counter(["crashing", "crashing", *parents, *children])
    assert app.depth().depth == 0


def test_the_child_of_a_plain_fork_sends_with_an_inherited_connection(app: Application) -> None:
    """Servers such as gunicorn fork without the hooks that reset Celery's pools."""
    program = """if True:
        import os, celery_transport_app
        send = celery_transport_app.app.tasks["run"].delay
        send("plain")
        if not os.fork():
            send("plain")
        else:
            assert os.wait()[1] == 0
            send("plain")
    """
    with app.running("-c", program) as sender:
        assert sender.wait() == 0
    assert app.depth().depth == 3


def test_a_worker_declares_a_deleted_queue_again(app: Application) -> None:
    with app.working():
        app.send("plain-1")
        app.await_events("finished", "plain-1")
        app.await_depth(depth=0)
        app.client.queue(app.queue).delete(force=True, confirm=True)
        wait_until(lambda: app.queue in {each.name for each in app.client.list_queues()}, lambda: "the queue")
        app.send("plain-2")
        app.await_events("finished", "plain-2")


def test_purge_counts_and_skips_the_tasks(app: Application) -> None:
    app.send(*WORDS[:3])
    with (celery := app.celery()).connection_for_write() as connection:
        assert celery.control.purge(connection) == 3
    assert app.depth().depth == 0


def test_senders_and_workers_of_an_existing_queue_need_only_their_own_permissions(app: Application, nodes: Nodes) -> None:
    def options(name: str, *grants: str) -> dict[str, object]:
        for grant in grants:
            nodes.cli(f"access grant {name} {grant}:{app.queue}")
        return {"broker_transport_options": {"token": nodes.cli(f"token create {name}").strip()}}

    app.settings |= options("sender", "write topic")
    with pytest.raises(fc.PermissionDeniedError):
        app.send("plain")
    app.client.queue(app.queue).create()
    app.send("plain")
    app.settings |= options("worker", "read topic", "read group")
    with app.working("--pool", "solo", "--task-events"):
        app.await_events("finished", "plain")
        app.await_depth(depth=0)


def test_the_url_or_the_options_replace_the_environment(app: Application, monkeypatch: pytest.MonkeyPatch) -> None:
    options = {name.lower(): os.environ[f"FLOTILLA_{name}"] for name in ("ENDPOINTS", "CAFILE", "TOKEN")}
    for name in options:
        monkeypatch.delenv(f"FLOTILLA_{name.upper()}")
    app.settings["broker_transport_options"] = options
    app.send("plain")
    closed, endpoint = f"127.0.0.1:{free_port()}", options.pop("endpoints").split(",")[0]
    for url in (f"flotilla://{endpoint}//", f"flotilla://{closed},{endpoint}", f"flotilla://{closed};flotilla://{endpoint}"):
        app.settings["broker_url"] = url
        app.send("plain")
    assert app.depth().depth == 4


def test_an_unreachable_cluster_is_an_operational_error(app: Application) -> None:
    celery = app.celery(broker_url=f"flotilla://127.0.0.1:{free_port()}", broker_connection_timeout=0.2)
    with celery.connection_for_write() as connection, pytest.raises(OperationalError, match=r"127\.0\.0\.1"):
        connection.ensure_connection(max_retries=1, interval_start=0)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"broker_url": "flotilla://user:secret@127.0.0.1:1"}, "credentials, a path or a query"),
        ({"broker_url": "flotilla://127.0.0.1:1?token=secret"}, "credentials, a path or a query"),
        ({"broker_use_ssl": True}, "set cafile"),
        ({"broker_transport_options": {"visibility_timeout": 60}}, "has visibility_timeout, expected only"),
    ],
)
def test_a_setting_that_would_be_ignored_is_refused(app: Application, settings: dict[str, object], message: str) -> None:
    with app.celery(**settings).connection_for_write() as connection:
        with pytest.raises(fc.InvalidArgumentError, match=message) as refusal:
            connection.connect()
        assert "secret" not in f"{refusal.value} {connection.as_uri()}"


def test_unsupported_features_fail_and_create_nothing(app: Application) -> None:
    topics = {topic.name for topic in app.client.list_topics()}
    with (celery := app.celery(result_backend="rpc://")).connection_for_write() as connection:
        with pytest.raises(fc.UnsupportedError, match="rpc://"):
            celery.send_task("run", ["plain"], connection=connection)
        with pytest.raises(fc.UnsupportedError, match="remote control"):
            celery.control.ping(connection=connection)
        with pytest.raises(fc.UnsupportedError, match="remote control"):
            celery.control.revoke("id", connection=connection)
        with pytest.raises(fc.UnsupportedError, match="events"):
            celery.events.Receiver(connection).capture(limit=1)
    assert {topic.name for topic in app.client.list_topics()} <= topics


def test_a_topic_exchange_routes_a_task_and_its_retry_or_refuses_it(app: Application) -> None:
    queue = Queue(app.queue, Exchange("orders", "topic"), "eu.#")
    app.send("retried", queue=queue, routing_key="eu.de")
    with pytest.raises(fc.InvalidArgumentError, match=r"us\.ca"):
        app.send("plain", queue=queue, routing_key="us.ca")
    with app.working("--pool", "solo"):
        app.await_events("finished", "retried")


def test_no_task_is_lost_when_the_leader_is_killed(app: Application, nodes: Nodes) -> None:
    app.settings |= LATE
    app.send("waiting", *WORDS[:20])
    with app.working():
        app.await_events("finished", *WORDS[:20])
        nodes.kill_leader(app.queue)
        app.send(*WORDS[20:])
        app.end_waiting()
        app.await_events("finished", "waiting", *WORDS)
        app.await_depth(depth=0)
