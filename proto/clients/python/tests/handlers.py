"""Handlers that a child process can import."""

import ctypes
import os
import time

import flotilla_client as fc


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
        case b"reject":
            raise fc.Reject(str(os.getpid()))
        case b"send":
            fc.connect().producer().send("t", "result")


async def act_async(job: fc.Job) -> None:
    act(job)
