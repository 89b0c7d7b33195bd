"""The files in `released`, which store the entries of the previous release."""

from pathlib import Path

from .model import Entry

DIRECTORY = Path(__file__).parent / "released"
HEADER = "# Written by `scripts/surface record`. Do not edit.\n"
LINE_WIDTH = 160


def lines_of(path: Path) -> list[str]:
    return [line for line in path.read_text("utf-8").splitlines() if line and line[0] != "#"]


def release(directory: Path = DIRECTORY) -> tuple[str, str]:
    """Returns the version and the commit of the recorded release."""
    [(version, commit)] = map(str.split, lines_of(directory / "commit.txt"))
    return version, commit


def load(kind: str, directory: Path = DIRECTORY) -> set[Entry]:
    lines = (line.partition(": ") for line in lines_of(directory / f"{kind}.txt"))
    return {Entry(owner, fact) for owner, _, facts in lines for fact in facts.split("; ")}


def record(version: str, commit: str, entries: dict[str, set[Entry]], directory: Path = DIRECTORY) -> None:
    """Replaces the recorded release."""
    (directory / "commit.txt").write_text(f"{HEADER}{version} {commit}\n", "utf-8")
    for kind, present in entries.items():
        (directory / f"{kind}.txt").write_text(HEADER + pack(sorted(present)), "utf-8")


def pack(entries: list[Entry]) -> str:
    """Joins the facts of an owner while they fit on a line."""
    lines: list[str] = []
    for entry in entries:
        if lines and lines[-1].startswith(f"{entry.owner}: ") and len(f"{lines[-1]}; {entry.fact}") <= LINE_WIDTH:
            lines[-1] += f"; {entry.fact}"
        else:
            lines.append(str(entry))
    return "".join(f"{line}\n" for line in lines)
