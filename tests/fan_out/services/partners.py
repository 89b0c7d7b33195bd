"""Replaces the example's module of the same name with calls to the test's record."""

import os
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any

from opentelemetry import propagate


def refund(order: dict[str, Any]) -> None:
    _call("refund", order)


def cancel(order: dict[str, Any]) -> bool:
    return _call("cancel", order) == HTTPStatus.OK


def _call(action: str, order: dict[str, Any]) -> int:
    headers: dict[str, str] = {}
    propagate.inject(headers)
    with closing(HTTPConnection(os.environ["PARTNERS"].removeprefix("http://"))) as connection:
        connection.request("POST", f"/{action}/{order['order']}/{order['item']}", headers=headers)
        return connection.getresponse().status
