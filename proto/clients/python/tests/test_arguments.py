"""Invalid arguments, and the sources of connection settings."""

import asyncio
import pickle
import re
from collections.abc import Callable
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from fake import FakeNode

import flotilla_client as fc
from flotilla_client._net import routes

INVALID: list[tuple[str, dict[str, Any], str]] = [
    ("connect", {"endpoints": "127.0.0.1:99999"}, "99999.*65535"),
    ("connect", {"endpoints": []}, "at least one"),
    ("connect", {"token": "Bearer secret"}, "only the token"),
    ("connect", {"token": "secret", "token_file": "f"}, "only one"),
    ("connect", {"token_file": "eyJsecret"}, "expected the path"),
    ("connect", {"token_file": "/dev/zero"}, "1 MiB"),
    ("connect", {"cafile": __file__}, "no certificate"),
    ("connect", {"cert_key": __file__}, "set both"),
    ("connect", {"timeout": float("nan")}, "nan"),
    ("producer", {"compression": "gzip"}, "gzip.*lz4"),
    ("producer", {"linger": 5}, "linger.*batch_bytes"),
    ("producer", {"schema_id": 0}, "1 to 2147483647"),
    ("producer", {"batch_bytes": 1}, "1024 to 8388608"),
    ("send", {"topic": "a b"}, "'a b'.*249"),
    ("consumer", {"group": "a\nb"}, "without control characters"),
    ("work", {"group": "é" * 513}, "1024 bytes"),
    ("send", {"topic": "missing"}, "create it first"),
    ("send", {"value": {"a": 1}}, "json.dumps"),
    ("send", {"value": bytes(64 << 20), "key": "k"}, "67108865.*67108864"),
    ("send", {"key": 7}, "key is 7"),
    ("send", {"partition": 1}, "0 to 0"),
    ("send", {"partition": -1}, "is -1"),
    ("send", {"headers": ["ab"]}, "pairs"),
    ("send", {"headers": [("a", "")] * 1001}, "1001.*1000"),
    ("send", {"message_id": ""}, "at least one character"),
    ("send", {"delay": "30s"}, "seconds or a timedelta"),
    ("send", {"delay": 5, "ttl": 5}, "more than the delay"),
    ("send", {"delay": 5, "expire_after": 5}, "expire_after is 5.*more than the delay"),
    ("send", {"ttl": 5, "expire_after": 5}, "another name"),
    ("queue", {"name": "a b"}, "'a b'.*249"),
    ("queue.create", {"max_retries": 3}, "max_retries.*max_deliveries"),
    ("queue.send", {"job": b"bytes"}, "bytes.*with a producer"),
    ("queue.send", {"job": [float("nan")]}, "cannot be encoded as JSON"),
    ("queue.send", {"job": "\ud800"}, "cannot be encoded as JSON"),
    ("queue.job", {"address": "0:3"}, "'0:3'.*'t/0@3'"),
    ("queue.job", {"address": "t/0@9223372036854775808"}, "0 to 9223372036854775807"),
    ("queue.retry", {"address": "other/0@3"}, "'other/0@3'.*'t/0@3'"),
    ("queue.pause", {"duration": 0}, "1 to 31536000"),
    ("work", {"topics": ["t", "u"], "group": None}, "a name, because there are 2 topics"),
    ("list_jobs", {"positions": "t/0@3"}, "a list of addresses"),
    ("send_batch", {"records": "text"}, "a list"),
    ("send_batch", {"records": []}, "1 to 10000"),
    ("reader", {"start": "end"}, "latest"),
    ("reader", {"start": datetime(2020, 1, 1)}, "time zone"),
    ("reader", {"partitions": []}, "number of partitions"),
    ("reader", {"start": {3: 0}}, "no partition 3"),
    ("consumer", {"auto_commit": "false"}, "True or False"),
    ("consumer", {"on_revoke": lambda: None}, r"on_revoke\(partitions\)"),
    ("work", {"topics": "missing"}, "create it first"),
    ("work", {"concurrency": 0}, "1 to 10000"),
    ("work", {"lease": 0.5}, "1 to 43200"),
    ("work", {"handler": asyncio.sleep}, "flotilla_client.aio"),
    ("work", {"handler": lambda job: (yield)}, "does not yield"),
    ("get_job", {"position": 5}, "position is 5.*a receipt"),
    ("list_jobs", {"key": "k", "message_id": "m"}, "at most one of"),
    ("list_jobs", {"states": "dead"}, "a list"),
    ("list_jobs", {"states": ["done"]}, "'done'.*'finished'"),
    ("list_jobs", {"positions": [(0, 0)] * 10_001}, "10001.*10000"),
    ("reschedule_jobs", {"delay": 1}, "exactly one of key"),
    ("reschedule_jobs", {"key": "k"}, "exactly one of due"),
    ("reschedule_jobs", {"key": "k", "due": datetime(2020, 1, 1)}, "time zone"),
    ("release", {"delay": -1}, "0 to 604800"),
    ("create_topic", {"partitions": 0}, "1 to 10000"),
    ("queue.create", {"confirm": "yes"}, "True, False or the effects"),
    ("queue.create", {"confirm": ["id"]}, "True, False or the effects"),
]


def test_invalid_arguments_report_the_value_and_the_remedy(node: FakeNode, client: fc.Client) -> None:
    calls: dict[str, Callable[..., object]] = {
        "connect": fc.connect,
        "producer": client.producer,
        "send": partial(client.producer().send, topic="t", value="v"),
        "send_batch": partial(client.producer().send_batch, "t", partition=0),
        "reader": partial(client.reader, "t"),
        "consumer": partial(client.consumer, "t", group="g"),
        "work": partial(client.work, topics="t", group="g", handler=print),
        **{name: partial(getattr(client, name), "t", group="g") for name in ("get_job", "list_jobs", "reschedule_jobs")},
        "queue": client.queue,
        **{f"queue.{name}": getattr(client.queue("t"), name) for name in ("create", "send", "job", "retry", "pause")},
        "release": fc.Release,
        "create_topic": partial(client.create_topic, "t"),
    }
    for call, arguments, message in INVALID:
        with pytest.raises((TypeError, fc.InvalidArgumentError, fc.NotFoundError), match=message) as raised:
            calls[call](**arguments)
        assert "secret" not in str(raised.value)
        assert str(pickle.loads(pickle.dumps(raised.value))) == str(raised.value)
    assert list(node.requests) == ["GetMetadata"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_rotated_token_file_is_reloaded(node: FakeNode, tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "token"
    file.write_text("old")
    with fc.connect(token_file=file) as client:
        file.write_text("new\r\n", encoding)
        node.token = "new"
        assert client.producer().send("t", "v").result().offset == 0


def test_arguments_precede_variables_and_the_profile(node: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def sent(token: str | None = None) -> str:
        fc.connect(token=token).close()
        return node.headers["authorization"]

    (tmp_path / "flotilla").mkdir()
    (tmp_path / "token").write_text("profile")
    profile = f"[profiles.p]\nendpoints = '{node.endpoint}'\ntoken_file = '{tmp_path}/token'"
    (tmp_path / "flotilla/config.toml").write_text(profile)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("FLOTILLA_PROFILE", "p")
    assert sent() == "Bearer profile"
    with FakeNode() as other:
        fc.connect(other.endpoint).close()
        assert "authorization" not in other.headers
    monkeypatch.setenv("FLOTILLA_TOKEN", "variable")
    assert (sent(), sent("argument")) == ("Bearer variable", "Bearer argument")


def test_a_token_needs_tls_or_loopback(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(fc.AuthenticationError, match=r"refusing to send the token to node\.invalid:7401 without TLS"):
        fc.connect("node.invalid", token="secret")
    monkeypatch.setattr("flotilla_client._net.transport._LOOPBACK", re.compile("no address"))
    fc.connect(token="secret", allow_plaintext=True).close()
    monkeypatch.setenv("FLOTILLA_ALLOW_PLAINTEXT", "true")
    fc.connect(token="secret").close()
    assert node.headers["authorization"] == "Bearer secret"


def test_endpoints_of_two_clusters_are_rejected(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routes, "VERIFY_TIMEOUT", 60)
    with FakeNode() as other:
        fc.connect([node.endpoint, other.endpoint]).close()
        other.script["GetMetadata"] += [{"cluster_id": "other", "controller_node_id": 1}] * 10
        with pytest.raises(fc.InvalidArgumentError, match="different clusters"):
            fc.connect([node.endpoint, other.endpoint])
