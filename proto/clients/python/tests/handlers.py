"""Handlers that a child process can import."""

import asyncio
import ctypes
import os
import sys
import time
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from packaging.version import Version

import flotilla_client as fc

TENANT = ContextVar("tenant", default="none")


def act(job: fc.Job) -> None:
    match job.value:
        case b"crash":
            os._exit(7)
        case b"hold the GIL":
            print(os.getpid(), flush=True)
            ctypes.PyDLL(None).sleep(3600)
        case b"await the loss":
            print("started", flush=True)
            while not job.lease_lost:
                time.sleep(0.01)
        case b"await the cancellation":
            print("started", flush=True)
            while not job.cancel_requested:
                time.sleep(0.01)
            raise fc.Retry(f"lease_lost={job.lease_lost}")
        case b"sys.exit":
            sys.exit(3)
        case b"KeyboardInterrupt":
            raise KeyboardInterrupt("own")
        case b"GeneratorExit":
            raise GeneratorExit("own")
        case b"BaseException":
            raise BaseException("own")
        case b"BaseExceptionGroup":
            raise BaseExceptionGroup("own", [SystemExit()])
        case b"CancelledError":
            raise asyncio.CancelledError("own")
        case b"reject":
            raise fc.Reject(str(os.getpid()))
        case b"send":
            fc.connect().producer().send(job.topic, "result")


async def act_async(job: fc.Job) -> None:
    act(job)


def read_user(job: fc.Job) -> None:
    job.json()["user"]


@dataclass
class Order:
    cents: int


def parse_order(value: Any) -> Order:
    if value is None:
        raise fc.Reject("no order")
    return Order(value["cents"])


def show_data(job: fc.Job) -> None:
    raise fc.Reject(repr(job.data))


def fail(job: fc.Job) -> None:
    match job.key:
        case b"cause":
            try:
                read_user(job)
            except KeyError as error:
                raise fc.Reject("no user") from error
        case b"group":
            try:
                read_user(job)
            except KeyError as error:
                raise ExceptionGroup("all", [error]) from None
        case b"recursion":
            fail(job)
        case b"dependency":
            Version("")
        case b"long":
            raise fc.Retry("é" * 5000)
    read_user(job)


async def fail_async(job: fc.Job) -> None:
    fail(job)


def switch_tenant(job: fc.Job) -> None:
    before = TENANT.get()
    TENANT.set(f"tenant {job.offset}")
    raise fc.Reject(f"{before}, then {TENANT.get()}")


async def switch_tenant_async(job: fc.Job) -> None:
    before = TENANT.get()
    TENANT.set(f"tenant {job.offset}")
    await asyncio.sleep(0.001)
    raise fc.Reject(f"{before}, then {TENANT.get()}")
