"""The package uses the real time while an application's test patches the clocks."""

import subprocess
import sys
import time

import pytest
from scratch import Scratch

BEFORE_IMPORT = "patch.start(); import flotilla_client as fc; client = fc.connect()"
AFTER_CONNECT = "import flotilla_client as fc; client = fc.connect(); patch.start()"
FREEZEGUN = "import freezegun; patch = freezegun.freeze_time"
TIME_MACHINE = "import time_machine; patch = time_machine.travel"
PATCHES = {
    "freezegun, past": f"{FREEZEGUN}('2001-01-01'); {BEFORE_IMPORT}",
    "freezegun, future": f"{FREEZEGUN}('2201-01-01', auto_tick_seconds=3600); {AFTER_CONNECT}",
    "time-machine, past": f"{TIME_MACHINE}(1e9, tick=False); {AFTER_CONNECT}",
    "time-machine, future": f"{TIME_MACHINE}(7e9); {BEFORE_IMPORT}",
    "mock": "from unittest import mock; patch = mock.patch.multiple('time', time=lambda: 1e9, monotonic=lambda: 0); "
    + BEFORE_IMPORT,
}
PROGRAM = """
import asyncio, sys, threading
topic = sys.argv[1]

async def main():
    async with fc.aio.connect() as client:
        assert not await client.reader(topic).poll(timeout=0.01)

def handler(job):
    print(job.lease_lost)
    threading.Event().wait()

asyncio.run(main())
assert not client.reader(topic).poll(timeout=0.01)
client.producer().send(topic, "v", expire_after=3600).result()
worker = client.worker(topic, handler=handler, handler_timeout=0.2, on_settled=lambda *_: worker.stop())
worker.run()
patch.stop()
"""


@pytest.mark.parametrize("patch", PATCHES)
def test_timeouts_leases_and_timestamps_ignore_patched_clocks(queue: Scratch, patch: str) -> None:
    started = int(time.time())
    output = subprocess.check_output([sys.executable, "-c", PATCHES[patch] + PROGRAM, queue.name], text=True)
    assert (output, queue.states()) == ("False\n", ["retrying"])
    assert started <= next(queue.client.reader(queue.name)).timestamp_ms / 1000 <= time.time()
