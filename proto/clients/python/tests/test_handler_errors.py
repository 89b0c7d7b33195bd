"""Whatever a handler raises fails its attempt, unless the cause is outside the handler."""

import asyncio
import signal
from contextlib import nullcontext
from typing import Any

import handlers
import pytest
from apis import Api, done, each_api
from fake import FakeNode

import flotilla_client as fc
from flotilla_client import aio


@each_api
@pytest.mark.parametrize("processes", [False, True], ids=["in the worker", "in a process"])
@pytest.mark.parametrize(
    ("value", "reason", "ending"),
    [
        (b"sys.exit", "SystemExit: 3", SystemExit(3)),
        (b"KeyboardInterrupt", "KeyboardInterrupt: own", KeyboardInterrupt("own")),
        (b"GeneratorExit", "GeneratorExit: own", None),
        (b"BaseException", "BaseException: own", None),
        (b"BaseExceptionGroup", "BaseExceptionGroup: own (1 sub-exception)", None),
        (b"CancelledError", "CancelledError: own", None),
    ],
)
def test_whatever_a_handler_raises_fails_its_attempt(
    node: FakeNode,
    api: Api,
    caplog: pytest.LogCaptureFixture,
    capfd: pytest.CaptureFixture[str],
    processes: bool,
    value: bytes,
    reason: str,
    ending: BaseException | None,
) -> None:
    async def body(client: Any) -> None:
        def on_settled(job: fc.Job, _: object) -> None:
            if job.value == b"next":
                worker.stop()

        handler = handlers.act_async if api.is_async else handlers.act
        worker = client.worker("t", group="g", handler=handler, processes=processes, on_settled=on_settled)
        await done(worker.run())

    if processes:  # An exit ends only the handler's process.
        ending, reason = None, reason.replace("SystemExit:", "the handler process exited with code")
    node.enqueue(value)
    if not ending:
        node.enqueue(b"next")
    # `asyncio.run` replaces this handler, even if the shell has started the tests with SIGINT ignored.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(type(ending)) if ending else nullcontext() as raised:
            api.run(body)
    finally:
        signal.signal(signal.SIGINT, previous)
    assert (raised and raised.value.args) == (ending and ending.args)
    assert (node.outcomes(value), node.requests["Settle"][0].reason) == (["RETRY"], reason)
    assert node.outcomes(b"next") == ([] if ending else ["ACK"])
    assert "for t/0@0 in attempt" in caplog.text + capfd.readouterr().err


@each_api
def test_an_exit_during_the_shutdown_releases_the_job(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        def handler(job: fc.Job) -> None:
            worker.stop()
            raise SystemExit

        worker = client.worker("t", group="g", handler=handler)
        with pytest.raises(SystemExit):
            await (worker.run() if api.is_async else done(worker.run()))

    node.enqueue(b"a")
    api.run(body)
    assert node.outcomes(b"a") == ["RELEASE"]


def test_ctrl_c_inside_a_handler_releases_the_job(node: FakeNode) -> None:
    async def handler(job: fc.Job) -> None:
        signal.raise_signal(signal.SIGINT)

    async def main() -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        async with aio.connect() as client:
            with pytest.raises(KeyboardInterrupt):
                await client.work("t", group="g", handler=handler)

    node.enqueue(b"a")
    previous = signal.getsignal(signal.SIGINT)
    try:
        asyncio.run(main())
    finally:
        signal.signal(signal.SIGINT, previous)
    assert node.outcomes(b"a") == ["RELEASE"]


@pytest.mark.parametrize(("target", "outcomes"), [("its own task", ["RETRY", "ACK"]), ("all tasks", ["RELEASE"])])
def test_only_the_workers_cancellation_releases_the_job(node: FakeNode, target: str, outcomes: list[str]) -> None:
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
            worker = client.worker("t", group="g", handler=handler)
            await asyncio.wait([asyncio.create_task(worker.run())])

    node.enqueue(b"a")
    if target == "its own task":
        node.enqueue(b"next")
    asyncio.run(main())
    assert node.outcomes(b"a") + node.outcomes(b"next") == outcomes
