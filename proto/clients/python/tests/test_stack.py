"""A failed attempt reports the handler's frames, from a thread, a task or a process."""

import re

import handlers
import pytest
from apis import Api, each_api
from fake import FakeNode, wait_for
from workers import reason, working

# The key selects the behavior of the handler. TOP is the frame of the coroutine function, if there is one.
CAUSE = ["caused by KeyError: 'user'", "read_user", "fail"]
CASES = [
    (b"plain", b"{}", "KeyError: 'user'", ["read_user", "fail", "TOP"]),
    (b"mark", b"\xef\xbb\xbf{}", "KeyError: 'user'", ["read_user", "fail", "TOP"]),
    (b"text", b"hello", "InvalidArgumentError: .* t/0@0 is not JSON: Expecting value.*", ["read_user", "fail", "TOP"]),
    (b"binary", b"\xff", "InvalidArgumentError: .* is not JSON: 'utf-8'.*", ["read_user", "fail", "TOP"]),
    (b"empty", None, "InvalidArgumentError: .* is not JSON: it is empty", ["read_user", "fail", "TOP"]),
    (b"cause", b"{}", "no user", ["fail", "TOP", *CAUSE]),
    (b"group", b"{}", r"ExceptionGroup: all \(1 sub-exception\)", ["fail", "TOP", *CAUSE]),
    (b"dependency", b"{}", "ValueError: .*", ["fail", "TOP"]),
]


@each_api
@pytest.mark.parametrize("processes", [False, True], ids=["in the worker", "in a process"])
def test_a_failure_has_the_handlers_frames(node: FakeNode, api: Api, processes: bool) -> None:
    records = {key: value for key, value, _, _ in CASES} | {b"recursion": b"", b"long": b""}
    with working(api, handlers.fail_async if api.is_async else handlers.fail, processes=processes, breaker_failures=0):
        wait_for(lambda: node.requests["Open"])
        for key, value in records.items():
            node.streams[0].deliver(key, record={"key": key, "value": value})
            reason(node, key)
    sent = {one.delivery_id: one for one in node.requests["Settle"] if one.reason}
    for key, _, pattern, frames in CASES:
        expected = [frame.replace("TOP", "fail_async") for frame in frames if api.is_async or frame != "TOP"]
        assert re.fullmatch(pattern, sent[key].reason)
        assert re.sub(r"(?m)^tests/handlers\.py:\d+ in ", "", sent[key].stack).splitlines() == expected
    assert 1 <= len(sent[b"recursion"].stack.splitlines()) <= 3
    assert sent[b"long"].reason == "é" * 500
    assert len(sent[b"long"].stack) == 24
