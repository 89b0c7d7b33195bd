"""Argument validation. A wrong type raises TypeError, and a wrong value InvalidArgumentError."""

import re
import reprlib
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta

from ._errors import InvalidArgumentError
from ._types import Position

DAY = 86_400
INT64_MAX = 2**63 - 1
_NAME = re.compile(r"(?!\.\.?$)[A-Za-z0-9._-]{1,249}")
_ID = re.compile(r"[^\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]+")
_ID_MAX_BYTES = 1024


def invalid(what: str, value: object, expected: str) -> InvalidArgumentError:
    return InvalidArgumentError(f"{what} is {reprlib.repr(value)}, expected {expected}")


def wrong_type(what: str, value: object, expected: str) -> TypeError:
    return TypeError(f"{what} is {reprlib.repr(value)} of type {type(value).__name__}, expected {expected}")


def keywords(given: Mapping[str, object], options: type) -> None:
    for key in given:
        if key not in options.__annotations__:
            raise TypeError(f"unknown option {key!r}, expected one of {', '.join(options.__annotations__)}")


def integer(what: str, value: object, low: int, high: int = INT64_MAX) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise wrong_type(what, value, "an integer")
    if not low <= value <= high:
        raise invalid(what, value, f"{low} to {high}")
    return value


def seconds(what: str, value: object, low: float = 0.001, high: float = 365 * DAY) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise wrong_type(what, value, "seconds or a timedelta")
    if not low <= value <= high:
        raise invalid(what, value, f"{low} to {high} seconds")
    return value


def number(what: str, value: object, low: float, high: float) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise wrong_type(what, value, "a number")
    if not low <= value <= high:
        raise invalid(what, value, f"{low} to {high}")
    return value


def timeout(value: object) -> float | None:
    return None if value is None else seconds("timeout", value, 0)


def flag(what: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise wrong_type(what, value, "True or False")
    return value


def choice(what: str, value: str, *choices: str) -> str:
    if value not in choices:
        raise invalid(what, value, " or ".join(map(repr, choices)))
    return value


def text(what: str, value: object) -> str:
    if not isinstance(value, str):
        raise wrong_type(what, value, "a string")
    if not value:
        raise invalid(what, value, "at least one character")
    return value


def optional_text(what: str, value: object) -> str | None:
    return None if value is None else text(what, value)


def data(what: str, value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise wrong_type(what, value, "bytes or a string; serialize it first, for example with json.dumps")


def name(what: str, value: str) -> str:
    if not _NAME.fullmatch(text(what, value)):
        raise invalid(what, value, "1 to 249 characters of A-Z a-z 0-9 . _ -, other than . and ..")
    return value


def group(value: str) -> str:
    return identifier("group", value)


def queue_group(value: str | None, topic_names: list[str]) -> str:
    """The default is the name of the only topic."""
    if value is not None:
        return group(value)
    if len(topic_names) > 1:
        raise invalid("group", value, f"a name, because there are {len(topic_names)} topics")
    return name("topic", topic_names[0])


def identifier(what: str, value: str) -> str:
    if not _ID.fullmatch(text(what, value)) or len(value.encode()) > _ID_MAX_BYTES:
        raise invalid(what, value, f"1 to {_ID_MAX_BYTES} bytes of UTF-8 without control characters")
    return value


def topics(value: str | Iterable[str]) -> list[str]:
    if isinstance(value, bytes) or not isinstance(value, Iterable):
        raise wrong_type("topics", value, "a name or a list of names")
    names = {name("topic", topic) for topic in ([value] if isinstance(value, str) else value)}
    integer("the number of topics", len(names), 1, 1000)
    return sorted(names)


def aware_datetime(what: str, value: object) -> datetime:
    if not isinstance(value, datetime):
        raise wrong_type(what, value, "a datetime")
    if value.utcoffset() is None:
        raise invalid(what, str(value), "a datetime with a time zone; call astimezone() for local time")
    return value


def position(what: str, value: Position) -> Position:
    if isinstance(value, datetime):
        aware_datetime(what, value)
    elif isinstance(value, int):
        integer(what, value, 0)
    elif value not in ("earliest", "latest"):
        raise invalid(what, value, "'earliest', 'latest', an offset or a datetime")
    return value
