"""Calls a handler, and converts its result to a settlement."""

import types
from collections.abc import Callable, Coroutine, Generator
from contextvars import copy_context
from dataclasses import dataclass
from functools import partial
from typing import Any

from .. import _arguments
from .._errors import InvalidArgumentError
from .._modes import Mode, NotAwaitedError
from .._outcomes import Reject, Release, Retry
from .._producer import HANDLER_SENDS, HandlerSends
from .._runtime import log
from .._types import Job
from .stack import reason_of, stack_of

Handler = Callable[[Job], object]
# The arguments of the native method `finish`.
Settlement = dict[str, object]

ACK: Settlement = {"outcome": "ack"}
RELEASE: Settlement = {"outcome": "release"}
UNPROCESSED: Settlement = {"outcome": "unprocessed"}


@dataclass
class DecodingHandler:
    """Sets `Job.data` before it calls a handler. Unlike a closure, it can be sent to a child process."""

    decode: Callable[[Any], object]
    handler: Handler

    def __call__(self, job: Job) -> object:
        value = job.json()
        try:
            job.data = self.decode(value)
        except (Reject, Release, Retry):
            raise
        except Exception as error:
            # Of an explicit cause, the job's reason has only the first line, which in Pydantic's errors names no field.
            raise InvalidArgumentError(f"decode failed: {reason_of(error)}")  # noqa: B904
        return self.handler(job)


def failure(outcome: str, reason: str, delay: float | None = None, stack: str = "") -> Settlement:
    return {"outcome": outcome, "reason": _arguments.text(reason), "delay": delay, "stack": _arguments.text(stack)}


async def handle(mode: Mode, handler: Handler, job: Job) -> Settlement:
    """Raises whatever is not an `Exception`, because only the caller knows whether it has interrupted the handler."""
    try:
        with job.process_span():
            try:
                await _in_new_context(_call(mode, handler, job))
            except Release as released:
                return {**RELEASE, "delay": released.delay}
    except Reject as reject:
        return failure("reject", str(reject), stack=stack_of(reject))
    except Retry as retry:
        return failure("retry", str(retry), retry.delay, stack_of(retry))
    except NotAwaitedError:
        raise
    except Exception as error:
        return fail_attempt(job, error)
    return ACK


def fail_attempt(job: Job, error: BaseException) -> Settlement:
    log.error("the handler failed for %s in attempt %d", job.address, job.attempt, exc_info=error)
    return failure("retry", reason_of(error), stack=stack_of(error))


@types.coroutine
def _in_new_context(call: Coroutine[Any, Any, None]) -> Generator[Any, Any, None]:
    """Awaits a call in a copy of the context, so that its variables do not reach the next job. It needs no event loop."""
    context, step = copy_context(), partial(call.send, None)
    while True:
        try:
            awaited = context.run(step)
        except StopIteration:
            return
        try:
            step = partial(call.send, (yield awaited))
        except BaseException as error:
            step = partial(call.throw, error)


async def _call(mode: Mode, handler: Handler, job: Job) -> None:
    """Returns once the records that the handler has sent are stored."""
    HANDLER_SENDS.set(sends := HandlerSends())
    try:
        if (result := handler(job)) is not None:
            _raise_if_outcome(await mode.resolve(result))
    finally:
        sends.is_open = False
    if sends.deliveries:
        await sends.wait(mode)


def _raise_if_outcome(result: object) -> None:
    """An outcome that is returned instead of raised must not acknowledge the job."""
    outcomes = (Reject, Release, Retry)
    if isinstance(result, outcomes) or (isinstance(result, type) and issubclass(result, outcomes)):
        raise result
