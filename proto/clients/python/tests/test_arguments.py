"""An invalid argument raises at once, and the message names the option and the value."""

import asyncio
import pickle
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from functools import partial
from typing import Any

import pytest
from apis import Api, collect, done, each_api
from scratch import Scratch

import flotilla_client as fc

VALUE, TYPE, MISSING = fc.InvalidArgumentError, TypeError, fc.NotFoundError
NAIVE = datetime(2020, 1, 1)

# The call, its arguments, the exception, and the words that the message must contain in any order.
INVALID: list[tuple[str, dict[str, Any], type[Exception], str]] = [
    ("connect", {"endpoints": "127.0.0.1:99999"}, VALUE, "endpoint 99999"),
    ("connect", {"endpoints": []}, VALUE, "endpoints"),
    ("connect", {"token": "Bearer secret"}, VALUE, "token"),
    ("connect", {"token": "secret", "token_file": "f"}, VALUE, "token token_file"),
    ("connect", {"token_file": "eyJsecret"}, VALUE, "token_file"),
    ("connect", {"cafile": __file__}, VALUE, "cafile certificate"),
    ("connect", {"cert_key": __file__}, VALUE, "cert_key"),
    ("connect", {"timeout": float("nan")}, VALUE, "timeout nan"),
    ("connect", {"forward": "yes"}, TYPE, "forward yes"),
    ("producer", {"compression": "gzip"}, VALUE, "compression gzip lz4"),
    ("producer", {"linger": 5}, TYPE, "linger batch_bytes"),
    ("producer", {"schema_id": 0}, VALUE, "schema_id 0 2147483647"),
    ("producer", {"batch_bytes": 7}, VALUE, "batch_bytes 7"),
    ("producer", {"batch_bytes": 2**70}, VALUE, "batch_bytes"),
    ("producer", {"batch_bytes": True}, TYPE, "batch_bytes true"),
    ("send", {"topic": "a b"}, VALUE, "topic 249"),
    ("send", {"value": {"a": 1}}, TYPE, "value json.dumps"),
    ("send", {"value": bytes(64 << 20), "key": "k"}, VALUE, "67108865"),
    ("send", {"key": 7}, TYPE, "key 7"),
    ("send", {"partition": 7}, MISSING, "partition 7"),
    ("send", {"partition": -1}, VALUE, "partition -1"),
    ("send", {"headers": ["ab"]}, TYPE, "headers ab"),
    ("send", {"headers": [("a", "")] * 1001}, VALUE, "headers 1001 1000"),
    ("send", {"message_id": ""}, VALUE, "message_id"),
    ("send", {"delay": "30s"}, TYPE, "delay 30s timedelta"),
    ("send", {"delay": 5, "ttl": 5}, VALUE, "delay 5"),
    ("send", {"delay": 5, "expire_after": 5}, VALUE, "expire_after 5 delay"),
    ("send", {"ttl": 5, "expire_after": 5}, VALUE, "ttl expire_after"),
    ("send_batch", {"records": "text"}, TYPE, "records text"),
    ("send_batch", {"records": []}, VALUE, "records 10000"),
    ("queue", {"name": "a b"}, VALUE, "name 249"),
    ("queue.create", {"max_retries": 3}, TYPE, "max_retries max_deliveries"),
    ("queue.create", {"confirm": "yes"}, TYPE, "confirm yes"),
    ("queue.create", {"confirm": ["id"]}, TYPE, "confirm id"),
    ("queue.send", {"job": b"bytes"}, TYPE, "bytes producer"),
    ("queue.send", {"job": [float("nan")]}, VALUE, "json"),
    ("queue.send", {"job": "\ud800"}, VALUE, "json"),
    ("queue.job", {"address": "0:3"}, VALUE, "0:3 /0@3"),
    ("queue.job", {"address": "other/0@3"}, VALUE, "other/0@3"),
    ("queue.pause", {"duration": 0}, VALUE, "duration 0"),
    ("reader", {"start": "end"}, VALUE, "start end latest"),
    ("reader", {"start": NAIVE}, VALUE, "start 2020 zone"),
    ("reader", {"partitions": []}, VALUE, "partitions"),
    ("reader", {"start": {3: 0}}, MISSING, "partition 3"),
    ("poll", {"timeout": -1}, VALUE, "timeout -1"),
    ("poll", {"max_records": 0}, VALUE, "max_records 0"),
    ("consumer", {"group": "a\nb"}, VALUE, "group control"),
    ("consumer", {"auto_commit": "false"}, TYPE, "auto_commit false"),
    ("consumer", {"on_revoke": lambda: None}, TYPE, "on_revoke(partitions)"),
    ("work", {"group": "é" * 513}, VALUE, "group 1024"),
    ("work", {"topics": ["t", "u"]}, VALUE, "group 2"),
    ("work", {"concurrency": 0}, VALUE, "concurrency 0 10000"),
    ("work", {"lease": 0.5}, VALUE, "lease 0.5"),
    ("work", {"handler": lambda job: (yield)}, TYPE, "handler yield"),
    ("work", {"handler": lambda job: None, "processes": True}, TYPE, "handler module"),
    ("get_job", {"position": 5}, TYPE, "position 5"),
    ("list_jobs", {"positions": "t/0@3"}, TYPE, "positions t/0@3"),
    ("list_jobs", {"key": "k", "message_id": "m"}, VALUE, "key message_id"),
    ("list_jobs", {"states": "dead"}, TYPE, "states dead"),
    ("list_jobs", {"states": ["done"]}, VALUE, "state done finished"),
    ("list_jobs", {"positions": [(0, 0)] * 10_001}, VALUE, "positions 10001 10000"),
    ("reschedule_jobs", {"delay": 1}, VALUE, "key positions"),
    ("reschedule_jobs", {"key": "k"}, VALUE, "due delay"),
    ("reschedule_jobs", {"key": "k", "due": NAIVE}, VALUE, "due 2020 zone"),
    ("create_topic", {"partitions": 0}, VALUE, "partitions 0 10000"),
    ("Release", {"delay": -1}, VALUE, "delay -1"),
]


@each_api
def test_an_invalid_argument_is_named(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        name, producer = topic.name, client.producer()
        calls: dict[str, Callable[..., Any]] = {
            "connect": fc.aio.connect if api.is_async else fc.connect,
            "producer": client.producer,
            "send": partial(producer.send, topic=name, value="v"),
            "send_batch": partial(producer.send_batch, name, partition=0),
            "poll": client.reader(name).poll,
            "consumer": partial(client.consumer, name, group=topic.group),
            "work": partial(client.work, topics=name, handler=print),
            "queue": client.queue,
            "Release": fc.Release,
        }
        for method in ("reader", "get_job", "list_jobs", "reschedule_jobs", "create_topic"):
            calls[method] = partial(getattr(client, method), name)
        for method in ("create", "send", "job", "pause"):
            calls[f"queue.{method}"] = getattr(client.queue(name), method)
        defects = []
        for call, arguments, kind, words in INVALID:
            try:
                result = calls[call](**arguments)
                await (collect(result) if call == "list_jobs" else result if hasattr(result, "__await__") else done(result))
                defects.append(f"{call} accepts {list(arguments)}")
            except Exception as error:
                message = str(error).lower()
                if not isinstance(error, kind) or "secret" in message or not all(word in message for word in words.split()):
                    defects.append(f"{call} raises {error!r}, expected {kind.__name__} with {words!r}")
                assert str(pickle.loads(pickle.dumps(error))) == str(error)
        assert not defects, "\n".join(defects)

    api.run(body)
    assert topic.values() == []


def test_a_missing_topic_is_named(client: fc.Client) -> None:
    with ThreadPoolExecutor() as threads:
        calls: list[Future[Any]] = [
            threads.submit(client.producer().send, "missing", "v"),
            threads.submit(client.work, "missing", group="missing", handler=print),
            threads.submit(client.work, "missing", handler=print, until_empty=True),
        ]
    for call in calls:
        with pytest.raises(fc.NotFoundError, match="missing"):
            call.result()


def test_the_blocking_api_refuses_a_coroutine_function(client: fc.Client) -> None:
    with pytest.raises(TypeError, match=r"flotilla_client\.aio"):
        client.worker("t", handler=asyncio.sleep)  # type: ignore[arg-type]
