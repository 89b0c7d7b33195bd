"""The package uses the real time while an application's test patches the clocks."""

import subprocess
import sys
import time

import pytest
from fake import LOST, FakeNode

import flotilla_client as fc
from flotilla_client import _clock

PATCHES = {
    "freezegun, past": "import freezegun; patch = freezegun.freeze_time('2001-01-01')",
    "freezegun, future": "import freezegun; patch = freezegun.freeze_time('2201-01-01', auto_tick_seconds=3600)",
    "time-machine, past": "import time_machine; patch = time_machine.travel(1e9, tick=False)",
    "time-machine, future": "import time_machine; patch = time_machine.travel(7e9)",
    "mock": "from unittest import mock; patch = mock.patch.multiple('time', time=lambda: 1e9, monotonic=lambda: 0)",
}
STARTS = {
    "before the import": "patch.start(); import flotilla_client as fc; client = fc.connect()",
    "after connect": "import flotilla_client as fc; client = fc.connect(); patch.start()",
}
PROGRAM = """
import asyncio

async def main():
    async with fc.aio.connect() as client:
        assert not await client.reader("t").poll(timeout=0.01)

asyncio.run(main())
assert not client.reader("t").poll(timeout=0.01)
client.producer().send("t", "retried").result()
worker = client.worker("t", group="g", handler=lambda job: worker.stop())
worker.run()
client._core.transport.settings.timeout = 0.05
try:
    client.describe_topic("t")
except fc.FlotillaError as error:
    print(error.reason)
patch.stop()
client.producer().send("t", "after").result()
"""


@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize("patch", PATCHES)
def test_calls_retries_and_timeouts_work_with_patched_clocks(node: FakeNode, patch: str, start: str) -> None:
    node.script["Produce"].append(LOST)
    node.enqueue(b"job")
    node.describe_topics()
    for _ in range(10):
        node.hold("GetTopic")
    started = int(time.time())
    output = subprocess.check_output([sys.executable, "-c", "\n".join([PATCHES[patch], STARTS[start], PROGRAM])], text=True)
    assert (output, node.values(), node.outcomes(b"job")) == ("REQUEST_TIMED_OUT\n", [b"retried", b"after"], ["ACK"])
    assert started <= node.log[0][0].base_timestamp / 1000 <= time.time()


def test_connect_reports_a_clock_that_is_frozen_outside_python(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch, pytest.raises(fc.UnsupportedError, match="monotonic clock is frozen"):
        patch.setattr(_clock, "monotonic", lambda: 0.0)
        fc.connect()
