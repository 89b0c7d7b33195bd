"""The outbox example against a real node. The soak also runs it under faults."""

import json
import os
import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from programs import EXAMPLES, Program, python_example, until

import flotilla_client as fc

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def test_one_relay_at_a_time_sends_the_outbox(client: fc.Client, tmp_path: Path) -> None:
    page = (EXAMPLES.parents[3] / "docs/using/producing.md").read_text()
    (excerpt,) = re.findall(r"```python\n(def place_order.*?)```", page, re.DOTALL)
    assert excerpt in (EXAMPLES / "outbox.py").read_text()

    def start(name: str, role: str, argument: str) -> Program:
        return Program(python_example("outbox.py", role, tmp_path / "shop.db", argument), tmp_path / name, os.environ)

    def order(path: str) -> int:
        with closing(HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("POST", path, headers={"Traceparent": TRACEPARENT})
            return connection.getresponse().status

    def events() -> list[fc.Record]:
        with client.reader("events", until_end=True) as reader:
            return list(reader)

    client.create_topic("no-window")
    client.create_topic("events", dedup_window=3600)
    with start("service", "serve", "0") as service:
        port = int(service.expect(r"listening on 127.0.0.1:(\d+)\n")[1])
        assert (order("/ada/book"), order("/ada")) == (201, 400)
        with start("refused", "relay", "no-window") as refused:
            assert refused.exit_code() == 1 and "set its dedup_window" in refused.output
        with start("first", "relay", "events") as first:
            until("the first event", events)
            with start("standby", "relay", "events") as standby:
                standby.expect("waiting for the lock")
                assert order("/ada/pen") == 201
                until("the second event", lambda: len(events()) >= 2)
                assert "holding the lock" not in standby.output
                first.kill()
                assert order("/ada/ink") == 201
                until("an event from the standby", lambda: len(events()) >= 3)
    assert [json.loads(event.value or b"")["item"] for event in events()] == ["book", "pen", "ink"]
    assert {event.header("traceparent") for event in events()} == {TRACEPARENT.encode()}
