"""Writes the blocking API, `_blocking.py`, from the asyncio API in `aio.py`. With --check, it only compares them."""

import ast
import re
import sys
from pathlib import Path

PACKAGE = Path(__file__).parent / "src/flotilla_client"
HEADER = '"""The blocking API. generate.py writes this file from aio.py, so do not edit it."""\n'
FOOTER = """

if not TYPE_CHECKING:
    # The methods of the native base classes take their place, and call them for all but the common case.
    _Sender._send, _Records._next = _Sender.send, _Records.__next__
    del _Sender.send, _Records.__next__
"""
# The calls that return a coroutine in both APIs. The other awaited calls are the API's own.
SHARED = re.compile(r"(self\._core|ASYNC)\.")
REPLACEMENTS = [
    (r'\A""".*?"""\n', HEADER),
    (r"\n[^\n]*# Only asyncio\.", ""),
    (r"\n__all__ = \[.*?\]\n", ""),
    (r"    def __await__\([^\n]*\n[^\n]*\n\n", ""),
    (r" Awaiting it is[^\"]*", ""),
    # A blocking object opens when it is created.
    (r"(__aenter__\(self\) -> Self:\n)[^\n]*\n", r"\1"),
    (r"(core: (?:_R|TransactionCore)\) -> None:\n[^\n]*\n)", r"\1        complete(core.enter())\n"),
    (r"from \._asyncio import ASYNC\n", ""),
    (r"import deadline_in", "import BLOCKING, complete, deadline_in"),
    (r"AsyncIterator, Awaitable, Callable, Generator,", "Callable,"),
    (r"Awaitable\[object\]", "object"),
    (r"(?<=\b[Aa])n `async with`", " `with`"),
    (r"\basync |(?<=__)a(?=enter|exit|iter|next)|Async(?=Iterat)", ""),
    (r"ASYNC", "BLOCKING"),
    (r"Tasks can share", "Threads can share"),
    (r"class _Sender\(", r"\g<0>_native.Sender, "),
    (r"class _Records\(", r"\g<0>_native.Source, "),
    (r"self\._core\.handle\.try_next\(\) or ", ""),
    (r"\Z", FOOTER),
]


def without_awaits(source: str) -> str:
    """Runs each shared coroutine with `complete`."""
    lines = source.splitlines(keepends=True)
    edits: list[tuple[int, int, int, str]] = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Await) and node.end_lineno and node.end_col_offset:
            is_shared = SHARED.match(ast.unparse(node.value))
            edits.append((node.lineno, node.col_offset, len("await "), "complete(" if is_shared else ""))
            edits.append((node.end_lineno, node.end_col_offset, 0, ")" if is_shared else ""))
    for line, column, length, text in sorted(edits, reverse=True):
        lines[line - 1] = lines[line - 1][:column] + text + lines[line - 1][column + length :]
    return "".join(lines)


def main() -> None:
    """Writes or compares the file."""
    source, target = without_awaits((PACKAGE / "aio.py").read_text()), PACKAGE / "_blocking.py"
    for pattern, replacement in REPLACEMENTS:
        source = re.sub(pattern, replacement, source, flags=re.DOTALL)
    if sys.argv[1:] != ["--check"]:
        target.write_text(source)
    elif target.read_text() != source:
        sys.exit(f"{target} is outdated; run {__file__}")


if __name__ == "__main__":
    main()
