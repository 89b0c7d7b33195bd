"""Imports, signals, interpreter exit and fork, in child processes."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
from programs import wait_for
from proxy import Proxy
from scratch import Scratch

import flotilla_client as fc

# A shell starts background commands with SIGINT ignored.
PRELUDE = """
import os, signal, sys, threading, flotilla_client as fc
signal.signal(signal.SIGINT, signal.default_int_handler)
topic = sys.argv[1]
def send(value="v"):
    return fc.connect().producer().send(topic, value)
def send_refused(client=None):
    return (client or fc.connect()).producer().send_batch(topic, ["v"], partition=0, expected_offset=9)
def fork(target, **options):
    import multiprocessing
    (child := multiprocessing.get_context("fork").Process(target=target, **options)).start()
    child.join()
    return child.exitcode
"""
# The handler waits for a line. The kernel can deliver a process's signal to any of its threads.
SIGNALLING = """
def handler(job):
    signal.pthread_kill(threading.get_ident() if {in_handler} else threading.main_thread().ident, {number})
    input("signalled\\n")
"""
WORKERS = {
    "blocking": "fc.connect().work(topic, handler=handler)",
    "asyncio": "import asyncio\nasyncio.run(fc.aio.connect().work(topic, handler=lambda job: asyncio.to_thread(handler, job)))",
}
UNFLUSHED = {
    "blocking": "send()",
    "asyncio": "import asyncio\nasyncio.run(fc.aio.connect().producer().send(topic, 'v'))",
    "collected": "import gc\nsend()\ngc.collect()",
    "multiprocessing": "fork(send)",
}
REFUSED = {
    "unclosed": ("send_refused()", 1),
    "sys.exit": ("with fc.connect() as client:\n    send_refused(client)\n    sys.exit()", 1),
    "own exit code": ("with fc.connect() as client:\n    send_refused(client)\n    sys.exit(3)", 3),
    "handled": ("try:\n    send_refused().result()\nexcept fc.FlotillaError:\n    pass", 0),
    "multiprocessing": ("sys.exit(fork(send_refused))", 1),
}
DAEMON_THREADS = """
import asyncio, contextlib
client, started = fc.connect(), threading.Barrier(8)
producer = client.producer()

def repeat(call):
    started.wait()
    with contextlib.suppress(fc.ClosedError):
        while True:
            call()

async def poll():
    await fc.aio.connect().reader(topic, filter='key == "none"').poll()

calls = [
    client.reader(topic, filter='key == "none"').poll,
    client.consumer(topic, group=topic + "-consumers").poll,
    client.receiver(topic, group=topic + "-receivers", filter='key == "none"').receive,
    lambda: client.work(topic, handler=lambda job: None),
    lambda: producer.send(topic, "v").result(),
    lambda: client.describe_topic(topic),
    lambda: asyncio.run(poll()),
]
for call in calls:
    threading.Thread(target=repeat, args=[call], daemon=True).start()
started.wait()
while client.list_offsets(topic)[0] < 5:
    pass
"""
TERMINATED = """
def run():
    producer = fc.connect().producer()
    producer.send(topic, "a").result()
    print("connected", flush=True)
    os.read(stdin, 1)
    producer.send(topic, "b")
    os.kill(os.getpid(), signal.SIGTERM)
    print("terminated", flush=True)
    threading.Event().wait()
stdin = os.dup(0)
print(fork(run, daemon=True))
"""
FORK = """
client = fc.connect()
producer, reader = client.producer(), client.reader(topic)
consumer, receiver = client.consumer(topic, group=topic + "-consumers"), client.receiver(topic)
producer.send(topic, "before").result()
jobs = receiver.receive()
if not os.fork():
    calls = [lambda: producer.send(topic, "inherited"), producer.flush, reader.poll, consumer.poll, receiver.receive]
    for call in [*calls, lambda: receiver.ack(jobs), client.list_topics, client.producer]:
        try:
            call()
            print("no error from", call)
        except fc.ClosedError:
            pass
    client.close()
    send("child")
    sys.exit()
assert os.wait()[1] == 0
assert fork(lambda: send("multiprocessing")) == 0
producer.send(topic, "after").result()
receiver.ack(jobs)
print(next(reader).value, next(consumer).value)
"""


@contextmanager
def running(program: str, topic: Scratch) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-c", PRELUDE + program, topic.name]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield child
        finally:
            child.kill()


def run(program: str, topic: Scratch) -> tuple[str, int]:
    """Returns the output and the exit code."""
    with running(program, topic) as child:
        return child.communicate()[0], child.returncode


def test_the_import_loads_no_optional_module() -> None:
    program = "import sys, flotilla_client; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not {"asyncio", "multiprocessing", "opentelemetry", "grpc"} & set(modules)


@pytest.mark.parametrize("api", WORKERS)
@pytest.mark.parametrize("in_handler", [False, True], ids=["main thread", "other thread"])
@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 0), (signal.SIGINT, -signal.SIGINT)], ids=["TERM", "INT"])
def test_a_signal_stops_a_worker_after_its_running_job(
    queue: Scratch, api: str, in_handler: bool, number: int, status: int
) -> None:
    queue.send("running")
    with running(SIGNALLING.format(in_handler=in_handler, number=int(number)) + WORKERS[api], queue) as child:
        assert child.stdout and child.stdout.readline() == "signalled\n"
        assert queue.states() == ["running"]
        child.communicate("\n")
    assert (child.returncode, queue.states()) == (status, ["finished"])


def test_a_repeated_signal_releases_the_running_job(queue: Scratch) -> None:
    def has_exited() -> bool:
        child.terminate()
        return child.poll() is not None

    queue.send("running")
    program = "handler = lambda job: (print(flush=True), threading.Event().wait())\n"
    with running(program + "fc.connect().work(topic, handler=handler, shutdown_timeout=3600)", queue) as child:
        assert child.stdout and child.stdout.readline()
        wait_for(has_exited)
    assert queue.states() == ["waiting"]


@pytest.mark.parametrize("api", UNFLUSHED)
def test_buffered_records_are_flushed_at_exit(topic: Scratch, api: str) -> None:
    assert (run(UNFLUSHED[api], topic), topic.values()) == (("", 0), [b"v"])


def test_the_interpreter_exits_while_daemon_threads_are_inside_calls(queue: Scratch, capfd: pytest.CaptureFixture[str]) -> None:
    assert run(DAEMON_THREADS, queue) == ("", 0)
    assert not {"Fatal", "FATAL", "panicked"} & set(capfd.readouterr().err.replace(":", " ").split())


@pytest.mark.parametrize("ending", REFUSED)
def test_an_unseen_failure_fails_the_process_after_its_cleanup(topic: Scratch, tmp_path: Path, ending: str) -> None:
    program, status = REFUSED[ending]
    cleanup = f"import atexit\nfile = open({str(tmp_path / 'file')!r}, 'w')\natexit.register(lambda: file.write('done'))\n"
    assert (run(cleanup + program, topic), (tmp_path / "file").read_text()) == (("", status), "done")


def test_a_daemonic_process_flushes_when_it_is_terminated(proxy: Proxy, topic: Scratch) -> None:
    with running(TERMINATED, topic) as child:
        assert child.stdin and child.stdout and child.stdout.readline() == "connected\n"
        with proxy.paused():
            child.stdin.close()
            assert child.stdout.readline() == "terminated\n"
        assert (child.stdout.readline(), topic.values()) == ("143\n", [b"a", b"b"])


def test_a_forked_child_connects_again_while_the_parent_keeps_its_objects(queue: Scratch) -> None:
    assert run(FORK, queue) == ("b'before' b'before'\n", 0)
    assert (queue.values(), queue.job().state) == ([b"before", b"child", b"multiprocessing", b"after"], "finished")


@pytest.mark.parametrize(
    ("module", "query"), [("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")]
)
def test_connect_fails_under_green_threads(endpoint: str, monkeypatch: pytest.MonkeyPatch, module: str, query: str) -> None:
    monkeypatch.setitem(sys.modules, module, SimpleNamespace(**{query: lambda _: False}))
    fc.connect().close()
    monkeypatch.setitem(sys.modules, module, SimpleNamespace(**{query: lambda _: True}))
    with pytest.raises(fc.UnsupportedError, match=f"{module.split('.')[0]} has patched"):
        fc.connect()
