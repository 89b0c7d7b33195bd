"""Handlers in child processes, and the signals that reach a running handler."""

import os
import subprocess
import sys
from pathlib import Path

import handlers
import pytest
from apis import Api, each_api
from programs import wait_for
from scratch import Scratch
from workers import settled, working


@each_api
def test_a_process_is_replaced_after_a_crash_or_timeout(queue: Scratch, api: Api) -> None:
    queue.send("crash", "hold the GIL", "reject")
    with working(api, queue, handlers.act_async if api.is_async else handlers.act, processes=True, handler_timeout=1):
        crashed, timed_out, rejected = (str(settled(queue, offset).last_error) for offset in range(3))
    assert crashed == "the handler process exited with code 7" and "timed out" in timed_out
    with pytest.raises(ProcessLookupError):
        os.kill(int(rejected), 0)


@each_api
@pytest.mark.parametrize("processes", [False, True], ids=["in the worker", "in a process"])
def test_a_cancellation_reaches_the_handler_and_does_not_open_the_breaker(
    queue: Scratch, api: Api, capfd: pytest.CaptureFixture[str], processes: bool
) -> None:
    queue.send("await the cancellation", "send")
    handler = handlers.act_async if api.is_async else handlers.act
    with working(api, queue, handler, processes=processes, breaker_failures=1, breaker_pause=3600, breaker_pause_max=3600):
        wait_for(lambda: capfd.readouterr().out)
        queue.client.cancel_jobs(queue.name, positions=[(0, 0)])
        assert [settled(queue, offset).state for offset in range(2)] == ["cancelled", "finished"]
        assert queue.values()[2:] == [b"result"]


def test_a_process_sees_a_lost_lease_and_is_killed_at_shutdown(queue: Scratch, capfd: pytest.CaptureFixture[str]) -> None:
    queue.send("await the loss", "hold the GIL")
    with working(Api(False), queue, handlers.act, processes=True, shutdown_timeout=0):
        wait_for(lambda: capfd.readouterr().out)
        queue.revoke()
        wait_for(lambda: capfd.readouterr().out)
    assert queue.job(1).state == "waiting"


@pytest.mark.skipif(sys.platform != "linux", reason="requires a signal at the parent's death")
def test_a_process_ends_with_a_killed_worker(queue: Scratch) -> None:
    queue.send("hold the GIL")
    program = f"""
import sys; sys.path.append({str(Path(__file__).parent)!r})
import flotilla_client as fc, handlers
fc.connect().work({queue.name!r}, handler=handlers.act, processes=True)
"""
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as worker:
        assert worker.stdout and worker.stdout.readline()
        worker.kill()
        assert worker.stdout.read() == b""


def test_a_missing_main_guard_is_explained_and_costs_no_attempt(queue: Scratch, tmp_path: Path) -> None:
    queue.send("a")
    (script := tmp_path / "main.py").write_text(
        f"import flotilla_client as fc\nfc.connect().work({queue.name!r}, handler=print, processes=True)"
    )
    result = subprocess.run([sys.executable, script], capture_output=True, text=True)
    assert result.returncode == 1 and "if __name__" in result.stderr.splitlines()[-1]
    assert queue.states() == ["waiting"]
