"""Describes why and where a handler has failed, compactly enough for the few bytes that a job keeps."""

import sys
from itertools import groupby
from pathlib import PurePath
from traceback import walk_tb

_ERRORS_MAX = 10
_FRAMES_MAX = 10
_CAUSES_MAX = 5
_MESSAGE_MAX = 120
_OMITTED_PACKAGES = {*sys.stdlib_module_names, __name__.partition(".")[0]}
_DEPENDENCY_DIRECTORIES = {"site-packages", "dist-packages"}


def reason_of(error: BaseException) -> str:
    """Includes the members of groups and explicit causes, as in `ExceptionGroup: tasks [OSError: refused]`."""
    return _describe(error, [])


def _describe(error: BaseException, shown: list[BaseException]) -> str:
    """`shown` limits the size of the text, and ends cycles. Only the outermost message is complete."""
    if len(shown) == _ERRORS_MAX or any(error is one for one in shown):
        return "..."
    text = _summary(error) if shown else _titled(error, _message(error))
    shown.append(error)
    if isinstance(error, BaseExceptionGroup):
        members = [_describe(member, shown) for member in error.exceptions if len(shown) < _ERRORS_MAX]
        if omitted := len(error.exceptions) - len(members):
            members.append(f"{omitted} more")
        text += f" [{'; '.join(members)}]"
    return text if error.__cause__ is None else f"{text}, caused by {_describe(error.__cause__, shown)}"


def stack_of(error: BaseException) -> str:
    """Returns one `file:line in function` for each frame, innermost first, and then the same for each cause."""
    lines, shown = _frames(error), [error]
    while len(shown) <= _CAUSES_MAX and (cause := _cause(shown[-1])) is not None and not any(cause is one for one in shown):
        shown.append(cause)
        lines += [f"caused by {_summary(cause)}", *_frames(cause)]
    return "\n".join(lines)


def _frames(error: BaseException) -> list[str]:
    """The frames of dependencies would displace the application's, so they appear only if there are no others."""
    frames = [
        (PurePath(frame.f_code.co_filename).parts, line, frame.f_code.co_name)
        for frame, line in walk_tb(error.__traceback__)
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in _OMITTED_PACKAGES
    ]
    own = [frame for frame in frames if _DEPENDENCY_DIRECTORIES.isdisjoint(frame[0])]
    lines = (f"{PurePath(*path[-2:]).as_posix()}:{line} in {function}" for path, line, function in reversed(own or frames))
    return [line for line, _ in groupby(lines)][:_FRAMES_MAX]


def _cause(error: BaseException) -> BaseException | None:
    if error.__cause__ is not None:
        return error.__cause__
    if isinstance(error, BaseExceptionGroup):
        return error.exceptions[0]
    return None if error.__suppress_context__ else error.__context__


def _summary(error: BaseException) -> str:
    return _titled(error, _message(error).partition("\n")[0][:_MESSAGE_MAX])


def _message(error: BaseException) -> str:
    try:
        return error.message if isinstance(error, BaseExceptionGroup) else str(error)
    except Exception:
        return ""


def _titled(error: BaseException, message: str) -> str:
    return f"{type(error).__name__}: {message}" if message else type(error).__name__
