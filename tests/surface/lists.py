"""The files in `released`, which store each entry once, below a heading with the releases that have it."""

from collections import defaultdict
from pathlib import Path

from .model import Entry

DIRECTORY = Path(__file__).parent / "released"
HEADER = "# Written by `scripts/surface record`. Do not edit.\n"
LINE_WIDTH = 160

# The releases that have each entry, oldest first.
History = dict[Entry, list[str]]


def lines_of(path: Path) -> list[str]:
    return [line for line in path.read_text("utf-8").splitlines() if line and line[0] != "#"] if path.exists() else []


def releases(directory: Path = DIRECTORY) -> dict[str, str]:
    """Returns the commit of each release, oldest first."""
    return {name: commit for name, commit in map(str.split, lines_of(directory / "commits.txt"))}


def load(kind: str, directory: Path = DIRECTORY) -> History:
    history: History = {}
    names: list[str] = []
    for line in lines_of(directory / f"{kind}.txt"):
        if line.startswith("["):
            names = line.strip("[]").split()
        else:
            owner, _, facts = line.partition(": ")
            history |= {Entry(owner, fact): names for fact in facts.split("; ")}
    return history


def record(release: str, commit: str, entries: dict[str, set[Entry]], directory: Path = DIRECTORY) -> None:
    """Adds a release, or replaces the given kinds of one that is already recorded."""
    commits = releases(directory) | {release: commit}
    (directory / "commits.txt").write_text(HEADER + "".join(f"{name} {commits[name]}\n" for name in commits), "utf-8")
    order = list(commits)
    for kind, present in entries.items():
        history = load(kind, directory)
        sections: dict[tuple[int, ...], list[Entry]] = defaultdict(list)
        for entry in sorted(present | history.keys()):
            names = set(history.get(entry, [])) - {release} | ({release} if entry in present else set())
            if names:
                sections[tuple(sorted(map(order.index, names)))].append(entry)
        text = "".join(f"\n[{' '.join(order[index] for index in key)}]\n{pack(sections[key])}" for key in sorted(sections))
        (directory / f"{kind}.txt").write_text(HEADER + text, "utf-8")


def pack(entries: list[Entry]) -> str:
    """Joins the facts of an owner while they fit on a line."""
    lines: list[str] = []
    for entry in entries:
        if lines and lines[-1].startswith(f"{entry.owner}: ") and len(f"{lines[-1]}; {entry.fact}") <= LINE_WIDTH:
            lines[-1] += f"; {entry.fact}"
        else:
            lines.append(str(entry))
    return "".join(f"{line}\n" for line in lines)
