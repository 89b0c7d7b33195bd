"""Finds the released entries that a surface no longer provides, except those in `accepted.toml`."""

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .lists import History
from .model import Entry, Surface, Unreadable


class Accepted(NamedTuple):
    release: str
    pattern: str

    def covers(self, entry: Entry, last_release: str) -> bool:
        """Comparing the last release keeps a pattern from covering the entries that later releases still have."""
        pattern = ".*".join(map(re.escape, self.pattern.split("*")))
        return last_release == self.release and re.fullmatch(pattern, str(entry)) is not None


def accepted(kind: str, path: Path = Path(__file__).parent / "accepted.toml") -> list[Accepted]:
    tables = tomllib.loads(path.read_text("utf-8")).get(kind, [])
    if not all(table.keys() == {"last_release", "reason", "entries"} and table["reason"] for table in tables):
        raise Unreadable(f"each table of {path.name} needs last_release, reason and entries")
    return [Accepted(table["last_release"], pattern) for table in tables for pattern in table["entries"]]


def find(surface: Surface, history: History, exceptions: list[Accepted]) -> Iterator[str]:
    used = set()
    for entry, releases in sorted(history.items()):
        if problem := surface.problem(entry):
            covering = {exception for exception in exceptions if exception.covers(entry, releases[-1])}
            used |= covering
            if not covering:
                yield f"`{entry}` of {releases[-1]} {problem}"
    for exception in sorted(set(exceptions) - used):
        yield f"`{exception.pattern}` of {exception.release} matches no break; remove it from accepted.toml"
