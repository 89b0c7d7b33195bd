"""Validates the arguments that only Python sees. The native module validates the others."""

import inspect
import reprlib
from collections.abc import Mapping
from datetime import timedelta

from ._errors import InvalidArgumentError

DAY = 86_400


def wrong_type(what: str, value: object, expected: str) -> TypeError:
    return TypeError(f"{what} is {reprlib.repr(value)} of type {type(value).__name__}, expected {expected}")


def keywords(given: Mapping[str, object], options: type) -> Mapping[str, object]:
    for key in given:
        if key not in options.__annotations__:
            raise TypeError(f"unknown option {key!r}, expected one of {', '.join(options.__annotations__)}")
    return given


def seconds(what: str, value: object, low: float = 0.001, high: float = 365 * DAY) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise wrong_type(what, value, "seconds or a timedelta")
    if not low <= value <= high:
        raise InvalidArgumentError(f"{what} is {value}, expected {low} to {high} seconds")
    return value


def timeout(value: object) -> float | None:
    return None if value is None else seconds("timeout", value, 0)


def converter(what: str, value: object) -> None:
    if value is not None and (not callable(value) or inspect.iscoroutinefunction(value)):
        raise wrong_type(what, value, "a plain function with one parameter")


def flag(what: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise wrong_type(what, value, "True or False")
    return value
