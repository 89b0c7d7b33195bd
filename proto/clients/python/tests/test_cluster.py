"""The package against three real nodes and the Rust client of the CLI."""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from apis import Api, collect, done, each_api
from cluster import Cluster
from programs import wait_for
from proxy import Proxy

import flotilla_client as fc
from flotilla_client.testing import DevServer

pytestmark = pytest.mark.skipif("FLOTILLA_BIN" not in os.environ, reason="requires the programs in $FLOTILLA_BIN/plain")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    try:
        cluster.control("up")
        yield cluster
    finally:
        cluster.control("down")


@pytest.fixture
def client(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[fc.Client]:
    for name, value in cluster.variables.items():
        monkeypatch.setenv(name, value)
    with fc.connect() as client:
        yield client


def test_the_readme_examples_run(client: fc.Client) -> None:
    worker, consumer = re.findall(r"```python\n(.*?)```", (Path(__file__).parents[1] / "README.md").read_text(), re.DOTALL)
    for example in (worker, consumer):
        with subprocess.Popen([sys.executable, "-uc", example], stdout=subprocess.PIPE, text=True) as child:
            try:
                assert child.stdout and "b'print'" in child.stdout.readline()
            finally:
                child.terminate()


def test_credentials_are_verified(cluster: Cluster, client: fc.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(fc.AuthenticationError):
        fc.connect(token="wrong")
    with pytest.raises(fc.UnavailableError, match="cafile"):
        fc.connect(cafile=cluster.directory / "billing.crt")
    monkeypatch.delenv("FLOTILLA_TOKEN")
    monkeypatch.setenv("FLOTILLA_CERT", str(cluster.directory / "billing.crt"))
    monkeypatch.setenv("FLOTILLA_CERT_KEY", str(cluster.directory / "billing.key"))
    with fc.connect() as billing, pytest.raises(fc.PermissionDeniedError, match="billing"):
        billing.create_topic("denied")


@pytest.mark.parametrize(
    ("port_offset", "unset", "remedy"),
    [
        (0, "FLOTILLA_CAFILE", "set cafile"),
        (0, "FLOTILLA_TOKEN", "set token"),
        (100, "FLOTILLA_ENDPOINTS", "instead of the peer port"),
        (200, "FLOTILLA_ENDPOINTS", "not a gRPC port"),
    ],
)
def test_a_failed_connection_has_a_remedy(
    cluster: Cluster, client: fc.Client, monkeypatch: pytest.MonkeyPatch, port_offset: int, unset: str, remedy: str
) -> None:
    monkeypatch.delenv(unset)
    with pytest.raises(fc.FlotillaError, match=remedy):
        fc.connect(f"127.0.0.1:{cluster.port + port_offset}")


def test_a_topics_schema_and_size_limit(cluster: Cluster, client: fc.Client) -> None:
    (cluster.directory / "count.avsc").write_text('"int"')
    cluster.cli("schema register count count.avsc")
    cluster.cli("topic create counts --schema-subject count --schema-check id --max-batch-bytes 1KiB")
    for schema_id in (None, 99):
        with pytest.raises(fc.InvalidArgumentError, match="UNKNOWN_SCHEMA"):
            client.producer(schema_id=schema_id).send("counts", b"\x54").result()
    producer = client.producer(schema_id=1)
    with pytest.raises(fc.InvalidArgumentError, match="raise max_batch_bytes of topic counts"):
        producer.send("counts", os.urandom(2000)).result()
    producer.send("counts", b"\x54").result()
    assert next(client.reader("counts")).schema_id == 1
    assert cluster.cli("consume counts --until-end -f %v") == "42"


def test_a_consumer_reports_a_deleted_topic(client: fc.Client, caplog: pytest.LogCaptureFixture) -> None:
    client.create_topic("deleted")
    with client.consumer("deleted", group="deleted", auto_commit=False):
        client.delete_topic("deleted")
        wait_for(lambda: "topic deleted was deleted" in caplog.text)


def test_the_warnings_of_the_node_are_logged(client: fc.Client, caplog: pytest.LogCaptureFixture) -> None:
    client.create_topic("warned", retention=3, replication_factor=2)
    assert "with replication factor 2" in caplog.text
    with client.producer() as producer, pytest.raises(fc.FlotillaError, match="only after the retention of 3s"):
        producer.send("warned", "x", delay=60).result()
    # The client skips a check that a slow node does not complete in time.
    while "apply only to queue groups" not in caplog.text:
        client.producer().send("warned", "x", delay=1).result()
    while "is one pattern" not in caplog.text:
        client.reader("warned", filter='route("a,b")').close()
    client.update_topic("warned", cleanup="compact+delete", confirm=True)
    assert "records older than 3s are deleted" in caplog.text
    client.delete_topic("warned")


def test_topic_administration(client: fc.Client) -> None:
    topic = client.create_topic("admin", partitions=1, retention=60, dedup_window=5, labels={"team": "a"})
    assert (topic.retention, topic.dedup_window, topic.labels) == (60, 5, {"team": "a"})
    assert client.create_topic("admin", exist_ok=True) == topic
    assert topic in client.list_topics()
    with pytest.raises(fc.AlreadyExistsError):
        client.create_topic("admin")
    with fc.connect(timeout=3600) as patient, pytest.raises(fc.FlotillaError, match="replication factor 5"):
        patient.create_topic("wide", replication_factor=5)
    topic = client.update_topic("admin", retention=None, dedup_window=None, retention_bytes=4096, labels={"b": "c"})
    assert (topic.retention, topic.dedup_window, topic.retention_bytes, topic.labels) == (None, None, 4096, {"b": "c"})
    assert client.update_topic("admin", cleanup="compact").cleanup == "compact"
    assert client.update_topic("admin", partitions=2).cleanup == "compact"
    assert client.update_topic("admin", cleanup="compact+delete").cleanup == "compact+delete"
    assert client.update_topic("admin", cleanup="delete").cleanup == "delete"
    assert client.list_offsets("admin", datetime.now(UTC)) == {0: 0, 1: 0}
    client.delete_topic("admin")
    client.delete_topic("admin", missing_ok=True)
    with pytest.raises(fc.NotFoundError):
        client.describe_topic("admin")


@pytest.mark.parametrize("codec", ["none", "lz4", "zstd"])
def test_rust_and_python_read_each_others_records(cluster: Cluster, client: fc.Client, codec: Any) -> None:
    value = "compressible" * 30_000
    client.create_topic(codec, partitions=3)
    cluster.cli(f"produce {codec} --key order-7 --compression {codec}", value)
    assert client.producer(compression=codec).send(codec, value, key="order-7").result().offset == 1
    assert [record.value for record in islice(client.reader(codec), 2)] == [value.encode()] * 2
    assert cluster.cli(f"consume {codec} --until-end -f '%v\\n'").split() == [value] * 2


def test_a_conditional_batch_above_grpcs_default_limit(client: fc.Client) -> None:
    client.create_topic("large", partitions=1, max_batch_bytes=8 << 20)
    producer, values = client.producer(), [os.urandom(1 << 20) for _ in range(5)]
    producer.send_batch("large", values, partition=0, expected_offset=0)
    with pytest.raises(fc.OffsetConflictError) as raised:
        producer.send_batch("large", ["late"], partition=0, expected_offset=0).result()
    assert raised.value.metadata["actual_offset"] == "5"
    assert [record.value for record in client.reader("large").poll()] == values


def test_a_record_above_the_buffer_size(client: fc.Client) -> None:
    client.create_topic("huge", partitions=1, max_batch_bytes=64 << 20)
    value = os.urandom(40 << 20)
    client.producer().send("huge", value).result()
    assert next(iter(client.reader("huge"))).value == value


def test_message_ids_filters_delays_and_dead_letters(client: fc.Client) -> None:
    client.create_topic("orders", partitions=1, dedup_window=600)
    producer, only_eu, seen = client.producer(), 'route("eu.#")', []
    producer.send("orders", "delayed", routing_key="eu.new", delay=3600)
    sent = [producer.send("orders", id, message_id=id, routing_key=f"{id}.paid") for id in ("us", "eu", "us", "eu")]
    assert [delivery.result().offset for delivery in sent] == [1, 2, 1, 2]
    for source in (client.reader("orders", filter=only_eu), client.consumer("orders", group="eu", filter=only_eu)):
        assert [(record.offset, record.routing_key) for record in islice(source, 2)] == [(0, "eu.new"), (2, "eu.paid")]

    def handler(job: fc.Job) -> None:
        seen.append((job.value, job.attempt))
        if job.attempt == 1:
            raise fc.Retry(delay=0)
        worker.stop()
        raise fc.Reject("invalid")

    client.create_topic("orders.billing.dlq", partitions=1)
    worker = client.worker("orders", group="billing", handler=handler, filter=only_eu)
    worker.run()
    assert seen == [(b"eu", 1), (b"eu", 2)]
    assert next(client.reader("orders.billing.dlq")).value == b"eu"


def test_no_record_is_lost_when_a_member_joins_and_a_leader_is_killed(cluster: Cluster, client: fc.Client) -> None:
    client.create_topic("events", partitions=3, replication_factor=3)
    producer, values = client.producer(), [b"%04d" % number for number in range(900)]
    handled: set[bytes | None] = set()
    consumed: set[bytes | None] = set()

    def send(part: list[bytes]) -> None:
        for value in part:
            producer.send("events", value, partition=int(value) % 3)

    def join() -> None:
        member = client.consumer("events", group="members")
        running.append(pool.submit(lambda: consumed.update(record.value for record in member)))
        wait_for(member.assignment)

    with ThreadPoolExecutor() as pool, client:
        running = [pool.submit(client.work, "events", group="workers", handler=lambda job: handled.add(job.value))]
        reader = client.reader("events")
        join()
        send(values[:300])
        join()
        leader = json.loads(cluster.cli("topic describe events -o json"))["partitions"][0]["leader_node_id"]
        send(values[300:600])
        cluster.control("kill", str(leader))
        send(values[600:])
        producer.flush()
        assert client.list_offsets("events") == {0: 300, 1: 300, 2: 300}
        records = list(islice(reader, len(values)))
        for partition in range(3):
            assert [record.value for record in records if record.partition == partition] == values[partition::3]
        wait_for(lambda: handled == consumed == set(values) or any(future.done() for future in running))
    assert [future.result() for future in running] == [None] * 3
    assert handled == consumed == set(values)


@each_api
def test_queue_administration(client: fc.Client, api: Api) -> None:
    topic = f"admin-{api.is_async}"
    client.create_topic(topic, partitions=3)
    with client.producer() as producer:
        for index in range(6):
            producer.send(topic, str(index), partition=index % 3)

    async def body(other: Any) -> None:
        created = await done(other.configure_queue_group(topic, group=topic, max_deliveries=1, backoff=0, backoff_jitter=0))
        assert (created.max_deliveries, created.backoff, created.backoff_jitter, created.lease) == (1, 0, 0, 30)
        await done(other.configure_queue_group(topic, group=topic, lease=45))
        assert await done(other.describe_queue_group(topic)) == replace(created, lease=45)
        assert (await done(other.queue_depth(topic, group=topic))).available == 6
        assert list((await done(other.group_lag(topic))).values()) == [2, 2, 2]
        receiver = other.receiver(topic, group=topic)
        jobs: list[fc.Job] = []
        while len(jobs) < 6:
            jobs += await done(receiver.receive())
        await done(receiver.extend(jobs, 60))
        await done(receiver.retry(jobs[:2], "timeout"))
        await done(receiver.reject(jobs[2:], "bad"))
        wait_for(lambda: len(client.list_dead_letters(topic, group=topic)) == 6)
        letters = await done(other.list_dead_letters(topic, group=topic, filter="cause=REJECTED", limit=3))
        assert [letter.reason for letter in letters] == ["bad"] * 3
        assert await done(other.purge_dead_letters(topic, group=topic, letters=[])) == 0
        assert await done(other.purge_dead_letters(topic, group=topic, letters=letters)) == 3
        assert await done(other.replay_dead_letters(topic, group=topic, filter="reason~timeout")) == 2
        with pytest.raises(fc.InvalidArgumentError):
            await done(other.purge_dead_letters(topic, group=topic, filter="colour=red"))
        with pytest.raises(fc.NotFoundError):
            await done(other.queue_depth(topic, group="missing"))
        await done(receiver.close())
        handled: list[fc.Job] = []
        await done(other.work(topic, group=topic, handler=handled.append, until_empty=True))
        assert {job.value for job in handled} == {job.value for job in jobs[:2]}

    api.run(body)


def test_a_queue_changes_only_what_it_names(client: fc.Client) -> None:
    client.create_topic("older", partitions=1)
    queue = client.queue("older")
    queue.create(max_deliveries=2)
    queue.create(max_deliveries=2)
    assert client.configure_queue_group("older", lease=45).max_deliveries == 2
    queue.send("job")
    queue.purge()
    assert client.queue_depth("older", group="older").available == 0
    deletion = queue.delete()
    assert (deletion.deleted_topics, list(deletion.kept_topics)) == ([], ["older"])
    assert client.list_offsets("older") == {0: 1}
    client.queue("newer").create(partitions=2)
    assert client.update_topic("newer", retention=86_400 * 30).partitions == 2


@each_api
def test_priorities_cancellation_and_schedules(client: fc.Client, api: Api) -> None:
    topic = f"ranked-{api.is_async}"
    client.create_topic(topic, partitions=1)
    with client.producer() as producer:
        receipts = [producer.send(topic, key, key=key).result() for key in "abc"]

    async def body(other: Any) -> None:
        group = await done(other.configure_queue_group(topic, group=topic, priority_by="header:priority", fair_by="key"))
        assert (group.priority_by, group.fair_by, group.max_in_flight_per_tenant) == ("header:priority", "key", None)
        settings = {"dead_letters": "false", "fair_by": None, "priority_by": "header:overridden"}
        group = await done(other.configure_queue_group(topic, group=topic, settings=settings, priority_by="header:priority"))
        assert group.settings == {"dead_letters": "false", "priority_by": "header:priority"}
        selections: list[dict[str, Any]] = [
            {"key": "a"},
            {"positions": receipts[:2]},
            {"filter": 'key == "a"'},
            {"positions": []},
        ]
        assert [(await done(other.cancel_jobs(topic, group=topic, **one))).cancelled for one in selections] == [1, 1, 0, 0]
        with pytest.raises(fc.InvalidArgumentError, match="position 3"):
            await done(other.create_schedule(topic, topic, cron="0 24 * * *"))
        schedule = await done(other.create_schedule(topic, topic, "urgent", every=86_400, headers={"priority": "9"}))
        assert (len(schedule.next_times), await done(other.list_schedules(topic))) == (3, [schedule])
        options = {"every": 86_400, "headers": {"priority": "9"}, "expire_after": 3600, "replace": True}
        assert await done(other.create_schedule(topic, topic, "urgent", **options)) == replace(schedule, expire_after=3600)
        assert (await done(other.pause_schedule(topic))).paused and not (await done(other.resume_schedule(topic))).paused
        assert await done(other.run_schedule(topic)) == (0, 3)
        await done(other.delete_schedule(topic))
        with pytest.raises(fc.NotFoundError):
            await done(other.run_schedule(topic))
        handled: list[fc.Job] = []
        await done(other.work(topic, group=topic, handler=handled.append, until_empty=True))
        assert [job.value for job in handled] == [b"urgent", b"c"]

    api.run(body)


@each_api
def test_jobs_are_snoozed_listed_rescheduled_and_cancelled(client: fc.Client, api: Api) -> None:
    topic = f"addressed-{api.is_async}"
    client.create_topic(topic, partitions=1, dedup_window=60)
    with client.producer() as producer:
        a, b = [producer.send(topic, "v", key=name, message_id=name).result() for name in "ab"]

    async def body(other: Any) -> None:
        receiver = other.receiver(topic, group=topic)
        await done(receiver.release(await done(receiver.receive(max_jobs=1)), delay=3600))
        await done(receiver.close())
        selections: list[tuple[dict[str, Any], list[str]]] = [
            ({"page_size": 1}, ["a", "b"]),
            ({"states": ["delayed"]}, ["a"]),
            ({"key": "b"}, ["b"]),
            ({"message_id": "a"}, ["a"]),
            ({"filter": 'key == "b"'}, ["b"]),
            ({"positions": [b]}, ["b"]),
        ]
        for selection, expected in selections:
            assert [job.message_id for job in await collect(other.list_jobs(topic, group=topic, **selection))] == expected
        due = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
        assert (await done(other.reschedule_jobs(topic, group=topic, positions=[a, b], due=due))).rescheduled == 2
        assert (await done(other.get_job(topic, b, group=topic))).due == due
        await done(other.reschedule_jobs(topic, group=topic, key="a", delay=0))
        receiver = other.receiver(topic, group=topic)
        [job] = await done(receiver.receive())
        result = await done(other.cancel_jobs(topic, group=topic, message_id="a"))
        assert (job.attempt, result.leased, result.covers_leased) == (1, 1, True)
        assert (await done(other.get_job(topic, job, group=topic))).cancel_requested
        await done(receiver.retry(job))
        assert (await done(other.get_job(topic, a, group=topic))).state == "cancelled"

    api.run(body)


def test_a_cancellation_reaches_the_holder_and_can_revoke_its_lease(client: fc.Client) -> None:
    topic = "revoked"
    client.create_topic(topic, partitions=1)
    client.configure_queue_group(topic, group=topic, lease=3600)
    client.producer().send(topic, "v").result()
    receiver = client.receiver(topic, group=topic)
    [first] = receiver.receive()
    assert client.reschedule_jobs(topic, group=topic, positions=[first], delay=0, revoke_leases=True).rescheduled == 1
    [job] = receiver.receive()
    wait_for(lambda: first.lease_lost)
    assert (job.attempt, client.cancel_jobs(topic, group=topic, positions=[job]).leased) == (1, 1)
    wait_for(lambda: job.cancel_requested)
    assert not job.lease_lost
    for dry_run in (True, False):
        assert client.cancel_jobs(topic, group=topic, positions=[job], revoke_leases=True, dry_run=dry_run).cancelled == 1
    wait_for(lambda: job.lease_lost)
    assert client.get_job(topic, job, group=topic).state == "cancelled"


def test_a_late_acknowledgement_succeeds(client: fc.Client) -> None:
    topic = "late"
    client.create_topic(topic, partitions=1)
    client.configure_queue_group(topic, group=topic, lease=1, backoff=3600, backoff_max=3600, max_deliveries=1000)
    client.producer().send(topic, "v").result()
    receiver = client.receiver(topic, group=topic, auto_extend=False)
    [job] = receiver.receive()
    wait_for(lambda: job.lease_lost and client.get_job(topic, job, group=topic).state == "retrying")
    receiver.ack(job)
    assert client.get_job(topic, job, group=topic).state == "finished"


def test_settings_without_an_argument_are_set_by_name(client: fc.Client) -> None:
    client.create_topic("named", partitions=1)
    settings = {"unique": "true", "unlimited_attempts": "true", "max_releases": "7", "isolate_after": "2"}
    assert client.configure_queue_group("named", group="named", settings=settings).settings == settings
    assert client.configure_queue_group("named", group="named", lease=5).settings == settings


def test_the_status_example_serves_every_state(client: fc.Client) -> None:
    example, topic = Path(__file__).parents[1] / "examples/job_status.py", "status"
    assert len(example.read_text().splitlines()) <= 40
    client.create_topic(topic, partitions=1)
    client.configure_queue_group(topic, group=topic, order="key")
    producer = client.producer()
    producer.send(topic, "expired", ttl=0.001).result()
    wait_for(lambda: client.get_job(topic, (0, 0), group=topic).state == "expired")
    for state in ("running", "retrying", "dead", "finished"):
        producer.send(topic, state, key=state)
    producer.send(topic, "waiting", key="running")
    producer.send(topic, "delayed", delay=3600)
    client.cancel_jobs(topic, group=topic, positions=[producer.send(topic, "cancelled").result()])
    receiver = client.receiver(topic, group=topic)
    jobs: dict[bytes | None, fc.Job] = {}
    while len(jobs) < 4:
        jobs |= {job.value: job for job in receiver.receive()}
    receiver.retry(jobs[b"retrying"], "timeout", delay=3600)
    receiver.reject(jobs[b"dead"], "bad")
    receiver.ack(jobs[b"finished"])
    wait_for(lambda: len(client.list_dead_letters(topic, group=topic)) == 2)
    cases: list[tuple[str, int, dict[str, object]]] = [
        ("/0/0", 410, {"state": "expired"}),
        ("/0/1", 200, {"state": "running", "attempts": 1}),
        ("/0/2", 200, {"state": "retrying", "attempts": 1, "error": "timeout"}),
        ("/0/3", 200, {"state": "dead", "error": "bad"}),
        ("/0/4", 200, {"state": "finished"}),
        ("/0/5", 200, {"state": "waiting", "attempts": 0}),
        ("/0/6", 200, {"state": "delayed"}),
        ("/0/7", 200, {"state": "cancelled"}),
        ("/0/8", 404, {"state": "unknown"}),
        ("/1/0", 404, {"state": "unknown"}),
        ("/0/-1", 400, {}),
    ]
    with subprocess.Popen([sys.executable, example, topic, topic, "0"], stdout=subprocess.PIPE, text=True) as child:
        try:
            assert child.stdout
            address = child.stdout.readline().split()[-1]
            for path, code, fields in cases:
                with closing(HTTPConnection(address)) as connection:
                    connection.request("GET", path)
                    body = json.load(response := connection.getresponse())
                assert (response.status, body) == (code, body | fields), path
        finally:
            child.kill()


def test_a_successor_fences_a_transaction(client: fc.Client) -> None:
    client.create_topic("ledger", partitions=1)
    transaction = client.transactional_producer("ledger").transaction()
    transaction.send("ledger", "fenced").result()
    successor = client.transactional_producer("ledger")
    transaction.send("ledger", "fenced")
    with pytest.raises(fc.FencedError, match="PRODUCER_FENCED"):
        transaction.commit()
    with successor.transaction() as transaction:
        transaction.send("ledger", "committed")
    assert next(client.reader("ledger")).value == b"committed"


def test_the_dev_server_runs_only_inside_its_block(cluster: Cluster) -> None:
    async def main() -> str:
        async with DevServer(cluster.server) as server, fc.aio.connect(server.endpoint) as client:
            await client.create_topic("t")
            await (await client.producer().send("t", "v"))
            return server.endpoint

    with pytest.raises(fc.UnavailableError):
        fc.connect(asyncio.run(main()), connect_timeout=0.1)


def test_one_node_forwards_to_all_leaders(cluster: Cluster, client: fc.Client) -> None:
    client.create_topic("forwarded", partitions=6)
    # Another test has killed a node.
    node = json.loads(cluster.cli("topic describe forwarded -o json"))["partitions"][0]["leader_node_id"]
    with Proxy(f"127.0.0.1:{cluster.port + node - 1}") as proxy, fc.connect(proxy.endpoint, forward=True) as forwarding:
        with forwarding.producer() as producer:
            for partition in range(6):
                producer.send("forwarded", "v", partition=partition)
        assert len(list(forwarding.reader("forwarded", until_end=True))) == 6
        jobs: list[fc.Job] = []
        forwarding.work("forwarded", group="forwarded", handler=jobs.append, until_empty=True)
        assert len(jobs) == 6
        # No partition is reachable without the proxy, so the client has no other connection.
        (producer := forwarding.producer()).send("forwarded", "v").result()
        with proxy.paused():
            deliveries = [producer.send("forwarded", "v", partition=partition) for partition in range(6)]
            for delivery in deliveries:
                with pytest.raises(TimeoutError):
                    delivery.result(0.1)
