"""The mode of the asyncio API. The blocking API does not import it, because importing asyncio is slow."""

import asyncio
import inspect
import math
import threading
from collections.abc import Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from . import _clock, _runtime
from ._modes import Condition, Mode, Signal
from ._native import Call

# How long code that never has to wait may run before it yields to other tasks.
_TIME_SLICE = 0.005


class Async(Mode):
    _yield_at = 0.0

    async def wait(self, call: Any, deadline: float = math.inf) -> Any:
        if type(call) is not Call:
            return call
        dispatcher, loop, token = _runtime.dispatcher(), asyncio.get_running_loop(), id(call)
        try:
            while True:
                sleeper = dispatcher.sleepers[token] = loop.create_future()
                if (result := call.poll(dispatcher.events, token)) is not call:
                    return result
                if (left := deadline - _clock.monotonic()) <= 0:
                    raise TimeoutError
                await _sleep_at_most(sleeper, left)
        finally:
            dispatcher.sleepers.pop(token, None)
            call.cancel()

    def caller(self) -> object:
        return asyncio.current_task()

    async def resolve(self, result: object) -> object:
        return await result if inspect.isawaitable(result) else result

    async def checkpoint(self) -> None:
        if _clock.monotonic() >= self._yield_at:
            await asyncio.sleep(0)
            self._yield_at = _clock.monotonic() + _TIME_SLICE

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        return asyncio.create_task(coroutine)

    async def _sleep(self, signal: Signal, condition: Condition, timeout: float) -> None:
        sleepers = _runtime.dispatcher().sleepers
        sleeper = asyncio.get_running_loop().create_future()
        wake = partial(_wake_from_thread, sleeper)
        signal.waiters[wake], sleepers[id(sleeper)] = True, sleeper
        try:
            if not condition():
                await _sleep_at_most(sleeper, timeout)
        finally:
            signal.waiters.pop(wake, None)
            del sleepers[id(sleeper)]


async def _sleep_at_most(sleeper: asyncio.Future[None], timeout: float) -> None:
    timer: asyncio.TimerHandle | threading.Timer | None = None
    if timeout < math.inf and _clock.is_patched():  # The timers of the loop may be frozen.
        timer = threading.Timer(timeout, _wake_from_thread, [sleeper])
        timer.daemon = True
        timer.start()
    elif timeout < math.inf:
        timer = sleeper.get_loop().call_later(timeout, _runtime.wake, sleeper)
    try:
        await sleeper
    finally:
        if timer:
            timer.cancel()


def _wake_from_thread(sleeper: asyncio.Future[None]) -> None:
    with suppress(RuntimeError):  # The application has closed its loop.
        sleeper.get_loop().call_soon_threadsafe(_runtime.wake, sleeper)


ASYNC = Async()
