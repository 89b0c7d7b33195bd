"""A public surface, and the rule that decides whether it still provides an entry of a release."""

import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
ONLY = "only "


class Unreadable(Exception):
    """A source is missing, or does not have the expected form."""


class Entry(NamedTuple):
    """One fact that a program can depend on, such as a field of a type or a flag of a command."""

    owner: str
    fact: str

    def __str__(self) -> str:
        return f"{self.owner}: {self.fact}"


def only(names: Iterable[str]) -> str:
    """A set that must not grow: the members of an exhaustive type, or the arguments that a caller must pass."""
    return f"{ONLY}{{{', '.join(sorted(names))}}}"


def names_in(fact: str) -> set[str]:
    return set(fact.removeprefix(ONLY)[1:-1].split(", ")) - {""}


class Surface:
    def __init__(self) -> None:
        self.entries: set[Entry] = set()
        # Also has the implied facts.
        self.facts: dict[str, set[str]] = defaultdict(set)

    def add(self, owner: str, *facts: str, implied: bool = False) -> None:
        """An implied fact follows from others, so it satisfies an entry of a release but is not recorded."""
        for fact in facts:
            # The lists separate facts with "; ".
            fact = " ".join(fact.split()).replace("; ", ";")
            self.facts[owner].add(fact)
            if not implied:
                self.entries.add(Entry(owner, fact))

    def provides(self, owner: str) -> bool:
        return bool(self.facts.get(owner))

    def problem(self, entry: Entry) -> str | None:
        """Describes how the entry has changed, or returns None if it still holds."""
        facts = self.facts.get(entry.owner, set())
        if entry.fact in facts:
            return None
        similar = sorted(fact for fact in facts if subject(fact) == subject(entry.fact))
        if sort_unions(entry.fact) in map(sort_unions, similar):
            return None
        if entry.fact.startswith(ONLY) and similar:
            added = names_in(similar[0]) - names_in(entry.fact)
            return f"gained {', '.join(sorted(added))}" if added else None
        return f"is now {'; '.join(similar)}" if similar else "is gone"


def subject(fact: str) -> str:
    return re.split(r"[(:=<{]", fact)[0].removeprefix("const ").removeprefix("async ")


def sort_unions(fact: str) -> str:
    """TypeScript prints the strings of a union in the order in which it first saw them anywhere in the package."""
    return re.sub(r'"\w+"(?: \| "\w+")+', lambda union: " | ".join(sorted(union[0].split(" | "))), fact)


def read(path: Path) -> str:
    if not path.is_file():
        raise Unreadable(f"{path} does not exist")
    return path.read_text("utf-8")


def rust_sources(root: Path, *patterns: str) -> dict[str, str]:
    """Returns the matching files by their paths from the root, without their tests."""
    paths = {path.relative_to(root).as_posix() for pattern in patterns for path in root.glob(pattern)}
    tests = re.compile(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{\n.*?^\}", re.DOTALL | re.MULTILINE)
    return {path: tests.sub("", read(root / path)) for path in sorted(paths) if not re.search(r"(tests|testing)(/|\.rs)", path)}
