"""Signals, interpreter exit and fork, in child processes."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest
from fake import FakeNode, error, wait_for

# A shell starts background commands with SIGINT ignored.
PRELUDE = "import asyncio, os, signal, flotilla_client as fc\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"
WORKERS = {
    "blocking": "fc.connect().work('t', group='g', handler=lambda job: input('started\\n'))",
    "aio": "asyncio.run(fc.aio.connect().work('t', group='g', handler=lambda job: asyncio.to_thread(input, 'started\\n')))",
}
WAITS = {
    "blocking worker": WORKERS["blocking"],
    "aio worker": WORKERS["aio"],
    "blocking reader": "next(iter(fc.connect().reader('t')))",
    "aio reader": "async def main():\n    async for _ in fc.aio.connect().reader('t'): pass\nasyncio.run(main())",
}
SIGNALLING_THREAD = """
import threading
threading.Thread(target=lambda: signal.pthread_kill(threading.get_ident(), int(input()))).start()
"""
UNFLUSHED = {
    "blocking": "fc.connect().producer().send('t', 'v')",
    "aio": "asyncio.run(fc.aio.connect().producer().send('t', 'v'))",
    "multiprocessing": """
import multiprocessing
multiprocessing.get_context("fork").Process(target=lambda: fc.connect().producer().send('t', 'v')).start()
""",
}
SEND = "fc.connect().producer().send('t', 'v')"
REFUSED = {
    "unclosed": (SEND, 1),
    "sys.exit": ("with fc.connect() as client:\n    client.producer().send('t', 'v')\n    raise SystemExit", 1),
    "own exit code": ("with fc.connect() as client:\n    client.producer().send('t', 'v')\n    raise SystemExit(3)", 3),
    "handled": (f"try:\n    {SEND}.result()\nexcept fc.FlotillaError:\n    pass", 0),
    "multiprocessing": (
        f"import multiprocessing\nchild = multiprocessing.get_context('fork').Process(target=lambda: {SEND})\n"
        "child.start()\nchild.join()\nraise SystemExit(child.exitcode)",
        1,
    ),
}
TERMINATED = """
import multiprocessing, time
def send():
    producer = fc.connect().producer()
    for value in "ab":
        producer.send_batch("t", [value], partition=0)
    os.kill(os.getpid(), signal.SIGTERM)
    print("terminated", flush=True)
    time.sleep(3600)
child = multiprocessing.get_context("fork").Process(target=send, daemon=True)
child.start()
child.join()
print(child.exitcode)
"""
FORK = """
client = fc.connect()
producer, reader = client.producer(), client.reader("t")
delivery = producer.send("t", "before")
if not os.fork():
    for call in (lambda: producer.send("t", "child"), producer.flush, reader.poll, client.list_topics, fc.connect):
        try:
            call()
        except fc.ClosedError as error:
            print("spawn" in str(error), flush=True)
    raise SystemExit
print(os.wait()[1])
producer.send("t", "after")
"""
FORK_AFTER_CLOSE = """
import multiprocessing
with fc.connect() as client:
    client.producer().send("t", "parent").result()
    (reader := client.reader("t")).poll()
    try:
        client.describe_topic("t")
    except fc.UnsupportedError as error:
        retained = error
def send(value):
    fc.connect().producer().send("t", value)
child = multiprocessing.get_context("fork").Process(target=send, args=["child"])
child.start()
child.join()
send("after")
"""


def start(program: str) -> subprocess.Popen[str]:
    return subprocess.Popen([sys.executable, "-c", PRELUDE + program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


@pytest.mark.parametrize("api", WORKERS)
@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 0), (signal.SIGINT, -signal.SIGINT)])
@pytest.mark.usefixtures("each_node")
def test_a_signal_releases_waiting_jobs_and_finishes_running_ones(node: FakeNode, api: str, number: int, status: int) -> None:
    node.group = {"custom_policy": {"lease_duration": {"seconds": 3600}}}
    node.enqueue(b"running", b"waiting")
    with start("fc._queue.dispatcher.PREFETCH_WAIT_MAX = 600\n" + WORKERS[api]) as child:
        assert child.stdout and child.stdout.readline() == "started\n"
        child.send_signal(number)
        wait_for(lambda: node.outcomes(b"waiting"))
        child.communicate("\n")
    assert (child.returncode, node.outcomes(b"running"), node.outcomes(b"waiting")) == (status, ["ACK"], ["UNPROCESSED"])


@pytest.mark.parametrize(
    ("wait", "number", "status"),
    [(wait, signal.SIGINT, -signal.SIGINT) for wait in WAITS] + [(f"{api} worker", signal.SIGTERM, 0) for api in WORKERS],
)
def test_a_signal_that_another_thread_receives_ends_a_wait(node: FakeNode, wait: str, number: int, status: int) -> None:
    with start(SIGNALLING_THREAD + WAITS[wait]) as child:
        try:
            wait_for(lambda: node.requests["Open"] or node.requests["Fetch"])
            child.communicate(f"{number:d}\n")
        finally:
            child.kill()
    assert child.returncode == status


@pytest.mark.parametrize("api", UNFLUSHED)
def test_buffered_records_are_flushed_at_exit(node: FakeNode, api: str) -> None:
    with start(UNFLUSHED[api]) as child:
        assert (child.wait(), node.values()) == (0, [b"v"])


@pytest.mark.parametrize("ending", REFUSED)
def test_an_unseen_failure_fails_the_process_after_its_cleanup(node: FakeNode, tmp_path: Path, ending: str) -> None:
    program, status = REFUSED[ending]
    node.script["Produce"].append({"error": error("PERMISSION_DENIED")})
    cleanup = f"import atexit\nfile = open({str(tmp_path / 'file')!r}, 'w')\natexit.register(lambda: file.write('done'))\n"
    with start(cleanup + program) as child:
        assert (child.wait(), (tmp_path / "file").read_text()) == (status, "done")


def test_a_daemonic_process_flushes_when_it_is_terminated(node: FakeNode) -> None:
    held = node.hold("Produce")
    with start(TERMINATED) as child:
        assert child.stdout and child.stdout.readline() == "terminated\n"
        held.set()
        assert (child.stdout.readline(), node.values()) == ("143\n", [b"a", b"b"])


def test_a_forked_child_raises_and_the_parent_continues(node: FakeNode, capfd: pytest.CaptureFixture[str]) -> None:
    with start(FORK) as child:
        assert child.communicate()[0].split() == ["True"] * 5 + ["0"]
    assert node.values() == [b"before", b"after"]
    assert "fork_posix" not in capfd.readouterr().err, "gRPC's fork handlers are enabled"


def test_a_child_can_connect_if_the_parent_has_closed_its_clients(node: FakeNode) -> None:
    with start(FORK_AFTER_CLOSE) as child:
        assert (child.wait(), node.values()) == (0, [b"parent", b"child", b"after"])


@pytest.mark.parametrize("patch", ["patch_all()", "patch_all(thread=False)"])
def test_connect_fails_under_gevent(node: FakeNode, capfd: pytest.CaptureFixture[str], patch: str) -> None:
    pytest.importorskip("gevent")
    with start(f"from gevent import monkey\nmonkey.{patch}\nfc.connect()") as child:
        assert child.wait() == 1
    assert "gevent has patched" in capfd.readouterr().err
