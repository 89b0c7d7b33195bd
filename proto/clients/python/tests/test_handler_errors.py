"""Whatever a handler raises fails its attempt with the handler's frames, unless the cause is outside the handler."""

import asyncio
import re
import signal
from typing import Any

import handlers
import pytest
from apis import Api, done, each_api
from scratch import Scratch
from signals import handling
from workers import settled, working

import flotilla_client as fc
from flotilla_client import aio
from flotilla_client._worker.stack import reason_of

each_place = pytest.mark.parametrize("processes", [False, True], ids=["in the worker", "in a process"])

# The value selects the behavior of the handler.
REASONS = {
    "GeneratorExit": "GeneratorExit: own",
    "BaseException": "BaseException: own",
    "BaseExceptionGroup": "BaseExceptionGroup: own [SystemExit]",
    "CancelledError": "CancelledError: own",
}
# The key selects the behavior of the handler. TOP is the frame of the coroutine function, if there is one.
CAUSE = ["caused by KeyError: 'user'", "read_user", "fail"]
STACKS = [
    (b"plain", b"{}", "KeyError: 'user'", ["read_user", "fail", "TOP"]),
    (b"mark", b"\xef\xbb\xbf{}", "KeyError: 'user'", ["read_user", "fail", "TOP"]),
    (b"text", b"hello", "InvalidArgumentError: .*/0@2 is not JSON: Expecting value.*", ["read_user", "fail", "TOP"]),
    (b"binary", b"\xff", "InvalidArgumentError: .* is not JSON: 'utf-8'.*", ["read_user", "fail", "TOP"]),
    (b"empty", None, "InvalidArgumentError: .* is not JSON: it is empty", ["read_user", "fail", "TOP"]),
    (b"cause", b"{}", "no user", ["fail", "TOP", *CAUSE]),
    (b"group", b"{}", r"ExceptionGroup: all \[KeyError: 'user'\]", ["fail", "TOP", *CAUSE]),
    (b"dependency", b"{}", "InvalidVersion: .*", ["fail", "TOP"]),
]


def test_a_reason_has_the_members_of_groups_and_the_causes() -> None:
    def caused(error: Exception, cause: Exception) -> Exception:
        error.__cause__ = cause
        return error

    cycle = ValueError("a")
    for error, expected in [
        (ExceptionGroup("tasks", [OSError("refused")]), "ExceptionGroup: tasks [OSError: refused]"),
        (
            caused(ValueError("a"), ExceptionGroup("b", [caused(OSError("c"), KeyError()), ExceptionGroup("d", [OSError()])])),
            "ValueError: a, caused by ExceptionGroup: b [OSError: c, caused by KeyError; ExceptionGroup: d [OSError]]",
        ),
        (caused(cycle, cycle), "ValueError: a, caused by ..."),
        (ExceptionGroup("many", [OSError() for _ in range(1000)]), f"ExceptionGroup: many [{'OSError; ' * 9}991 more]"),
    ]:
        assert reason_of(error) == expected


@each_api
@each_place
def test_whatever_a_handler_raises_fails_its_attempt(
    queue: Scratch, api: Api, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str], processes: bool
) -> None:
    # An exit ends only the handler's process.
    exits = {"sys.exit": "the handler process exited with code 3", "KeyboardInterrupt": "KeyboardInterrupt: own"}
    reasons = REASONS | (exits if processes else {})
    queue.send(*reasons, "succeeds")
    with working(api, queue, handlers.act_async if api.is_async else handlers.act, processes=processes):
        assert [settled(queue, offset).last_error for offset in range(len(reasons) + 1)] == [*reasons.values(), None]
    assert queue.states() == ["retrying"] * len(reasons) + ["finished"]
    assert f"{queue.name}/0@0" in caplog.text + capfd.readouterr().err


@each_api
@each_place
def test_each_job_starts_from_the_workers_context(queue: Scratch, api: Api, processes: bool) -> None:
    queue.send("a", "b", "c")
    handler = handlers.switch_tenant_async if api.is_async else handlers.switch_tenant

    async def body(client: Any) -> None:
        token = handlers.TENANT.set("worker")
        await done(client.work(queue.name, handler=handler, processes=processes, breaker_failures=0, until_empty=True))
        handlers.TENANT.reset(token)

    api.run(body)
    first = "none" if processes else "worker"
    reasons = sorted(letter.reason for letter in queue.client.list_dead_letters(queue.name))
    assert reasons == [f"{first}, then tenant {offset}" for offset in range(3)]


@each_api
@each_place
def test_a_failure_has_the_handlers_frames(queue: Scratch, api: Api, processes: bool) -> None:
    records = {key: value for key, value, _, _ in STACKS} | {b"recursion": b"", b"long": b""}
    queue.client.configure_queue_group(queue.name, max_deliveries=1)
    queue.send(*(fc.NewRecord(value, key=key) for key, value in records.items()))
    handler = handlers.fail_async if api.is_async else handlers.fail
    api.run(
        lambda client: done(client.work(queue.name, handler=handler, processes=processes, breaker_failures=0, until_empty=True))
    )
    letters = {letter.record.key: letter for letter in queue.client.list_dead_letters(queue.name)}
    for key, _, pattern, frames in STACKS:
        expected = [frame.replace("TOP", "fail_async") for frame in frames if api.is_async or frame != "TOP"]
        assert re.fullmatch(pattern, letters[key].reason)
        assert re.sub(r"(?m)^tests/handlers\.py:\d+ in ", "", letters[key].stack or "").splitlines() == expected
    assert 1 <= len((letters[b"recursion"].stack or "").splitlines()) <= 3
    assert letters[b"long"].reason == "é" * 500
    assert re.fullmatch(r"tests/handlers\.py.{,7}", letters[b"long"].stack or "")


@each_api
@pytest.mark.parametrize(("value", "ending"), [("sys.exit", SystemExit(3)), ("KeyboardInterrupt", KeyboardInterrupt("own"))])
def test_an_exit_fails_the_attempt_and_ends_the_worker(queue: Scratch, api: Api, value: str, ending: BaseException) -> None:
    handler = handlers.act_async if api.is_async else handlers.act
    queue.send(value)
    with handling(signal.SIGINT), pytest.raises(type(ending)) as raised:
        api.run(lambda client: done(client.work(queue.name, handler=handler)))
    job = queue.job()
    assert (raised.value.args, job.state, job.last_error) == (ending.args, "retrying", f"{type(ending).__name__}: {ending}")


@each_api
def test_an_exit_during_the_shutdown_releases_the_job(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        def handler(job: fc.Job) -> None:
            worker.stop()
            raise SystemExit

        worker = client.worker(queue.name, handler=handler)
        with pytest.raises(SystemExit):
            await (worker.run() if api.is_async else done(worker.run()))

    queue.send("a")
    api.run(body)
    assert queue.states() == ["waiting"]


def test_ctrl_c_inside_a_handler_releases_the_job(queue: Scratch) -> None:
    async def handler(job: fc.Job) -> None:
        signal.raise_signal(signal.SIGINT)

    async def main() -> None:
        async with aio.connect() as client:
            with handling(signal.SIGINT), pytest.raises(KeyboardInterrupt):
                await client.work(queue.name, handler=handler)

    queue.send("a")
    asyncio.run(main())
    assert queue.states() == ["waiting"]


@pytest.mark.parametrize(("target", "states"), [("its own task", ["retrying", "finished"]), ("all tasks", ["waiting"] * 2)])
def test_only_the_workers_cancellation_releases_the_job(queue: Scratch, target: str, states: list[str]) -> None:
    async def main() -> None:
        async def handler(job: fc.Job) -> None:
            if job.value == b"next":
                return worker.stop()
            for task in asyncio.all_tasks() - {outer}:
                if target == "all tasks" or task is asyncio.current_task():
                    task.cancel()
            await asyncio.Event().wait()

        outer = asyncio.current_task()
        async with aio.connect() as client:
            worker = client.worker(queue.name, handler=handler)
            await asyncio.wait([asyncio.create_task(worker.run())])

    queue.send("a", "next")
    asyncio.run(main())
    assert queue.states() == states
