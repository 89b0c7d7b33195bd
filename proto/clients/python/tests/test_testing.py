"""The helpers for an application's tests."""

import json
import pickle
import socket
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import handlers
import pytest
from scratch import Scratch

import flotilla_client as fc
from flotilla_client.testing import DevServer, request_cancel


@pytest.fixture(scope="module")
def defined(programs: Path) -> Iterator[DevServer]:
    with DevServer(programs / "flotilla-server", definitions=Path(__file__).parents[2] / "definitions.yaml") as server:
        yield server


@pytest.mark.parametrize(("name", "processes"), [("json", False), ("avro", True), ("protobuf", False)])
def test_json_jobs_work_with_the_schemas_of_the_definitions(defined: DevServer, name: str, processes: bool) -> None:
    with fc.connect(defined.endpoint) as client:
        queue = client.queue(name)
        with pytest.raises(fc.InvalidArgumentError, match="cents"):
            queue.send({"cents": "many"})
        address = queue.send({"cents": 5})
        queue.work(handlers.show_data, processes=processes, until_empty=True)
        assert queue.job(address).last_error == "{'cents': 5}"
    with fc.connect(defined.endpoint) as client:
        [letter] = client.list_dead_letters(name)
    with fc.connect(defined.endpoint) as client:
        [record] = client.reader(letter.record.topic, until_end=True)
    assert not (record.value or b"").startswith(b"{")
    assert [one.json() for one in (letter.record, record, pickle.loads(pickle.dumps(record)))] == [{"cents": 5}] * 3


def test_the_server_has_kafka_and_web_ports(defined: DevServer) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{defined.web_url}/subjects") as response:
        assert sorted(json.load(response)) == ["avro", "json", "protobuf"]
    host, _, port = defined.kafka_endpoint.partition(":")
    assert host == "127.0.0.1" and defined.kafka_endpoint != defined.endpoint
    socket.create_connection((host, int(port))).close()


def test_definitions_that_cannot_be_applied_are_explained(
    programs: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (file := tmp_path / "shop.yaml").write_text("colours: {}")
    with pytest.raises(fc.InvalidArgumentError, match=r"(?s)shop.yaml failed.*colours"):
        DevServer(programs / "flotilla-server", definitions=file).start()
    (alone := tmp_path / "flotilla-server").symlink_to(programs / "flotilla-server")
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(fc.NotFoundError, match="definitions requires the program flotilla"):
        DevServer(alone, definitions=file)


def test_a_worker_can_skip_delays_backoffs_and_the_circuit_breaker(queue: Scratch) -> None:
    queue.send(fc.NewRecord("v", delay=3600), *"v" * 7)
    queue.client.work(queue.name, handler=lambda _: fc.Retry(), until_empty=True, skip_delays=True)
    assert [letter.attempts for letter in queue.client.list_dead_letters(queue.name)] == [5] * 8


def test_a_missing_program_is_explained(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(fc.NotFoundError, match="not on the PATH"):
        DevServer()
    monkeypatch.setenv("FLOTILLA_SERVER", str(tmp_path))
    with pytest.raises(fc.NotFoundError, match="FLOTILLA_SERVER is"):
        DevServer()


@pytest.mark.parametrize(
    ("script", "timeout", "message"),
    [("echo defect >&2; exit 3", 60, "exited with code 3\ndefect"), ("exec sleep 600", 0.01, "not ready within")],
)
def test_a_failed_start_is_explained(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str, timeout: float, message: str
) -> None:
    (program := tmp_path / "server").write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o700)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(fc.UnavailableError, match=message):
        DevServer(program, timeout=timeout).start()
    assert list(tmp_path.iterdir()) == [program]


def test_a_test_can_cancel_its_own_job() -> None:
    job = fc.Job("t", 0, 0, b"v")
    before = job.cancel_requested
    request_cancel(job)
    assert (before, job.cancel_requested, job.lease_lost) == (False, True, False)
