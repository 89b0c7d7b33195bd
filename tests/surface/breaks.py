"""Finds the released entries that a surface no longer provides, except those that an upgrade step in the changelog names."""

import re
from collections.abc import Iterator

from .model import ONLY, Entry, Surface, Unreadable, subject

# The code spans of one upgrade step.
Step = list[str]


def upgrade_steps(changelog: str, release: str) -> list[Step]:
    """Returns the list items below the headings "Upgrade steps" of the versions after a release."""
    newer, heading, _ = changelog.partition(f"\n## {release}\n")
    if not heading:
        raise Unreadable(f"the changelog has no section for {release}")
    sections = re.findall(r"(?ms)^#+ Upgrade steps\n(.*?)(?=^#+ |\Z)", re.sub(r"(?s)```.*?```", "", newer))
    items = [item for section in sections for item in re.split(r"(?m)^- ", section)[1:]]
    return [[name for span in re.findall(r"`([^`]+)`", " ".join(item.split())) for name in expand(span)] for item in items]


def expand(span: str) -> list[str]:
    """Reads `a::{B, C}` as `a::B` and `a::C`."""
    group = re.fullmatch(r"([\w:]+::)\{(.*)\}", span)
    return [group[1] + name for name in group[2].split(", ")] if group else [span]


def names_of(entry: Entry, surface: Surface, owners: set[str]) -> list[str]:
    """What a step must name: the outermost of the released `owners` that is gone, or else the owner and its member."""
    enclosing = [entry.owner[: separator.start()] for separator in re.finditer(r"::|[. ]|$", entry.owner)]
    gone = [owner for owner in enclosing if owner in owners and not surface.provides(owner)]
    # A remark can follow an owner, as in "flotilla, in errors".
    names = [(gone[0] if gone else entry.owner).partition(", ")[0]]
    member = re.match(r"(?:rpc |label )?[.?]?([\w-]+)", subject(entry.fact))
    if member and not gone and not entry.fact.startswith((ONLY, "returns: ", "async returns: ")):
        names.append(member[1])
    return names


def mentions(step: Step, name: str) -> bool:
    return any(re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", span) for span in step)


def find(surface: Surface, released: set[Entry], steps: list[Step]) -> Iterator[str]:
    owners = {entry.owner for entry in released}
    for entry in sorted(released):
        if problem := surface.problem(entry):
            names = names_of(entry, surface, owners)
            if not any(all(mentions(step, name) for name in names) for step in steps):
                yield f"`{entry}` {problem}; no upgrade step names {' and '.join(f'`{name}`' for name in names)}"
