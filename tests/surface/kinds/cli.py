"""The commands, flags, variables and exit codes of `flotilla`, from its generated reference pages."""

import re
from collections.abc import Iterator
from pathlib import Path

from ..model import Surface, only, read

LISTS = {"Environment variables": "variable", "Exit codes": "exit code", "Output formats": "format"}


def extract(root: Path, surface: Surface) -> None:
    for heading, body in sections(root):
        if heading in LISTS:
            surface.add("flotilla", *(f"{LISTS[heading]} {name}" for name, *_ in rows(body)))
        elif heading == "Global options":
            add_arguments(surface, "flotilla", body)
        elif heading.startswith("flotilla "):
            add_arguments(surface, heading, body)
            surface.add(heading, *(f"alias {alias}" for alias in re.findall(r"(?m)^Alias: `(.+)`", body)))


def sections(root: Path) -> Iterator[tuple[str, str]]:
    for page in [root / "docs/reference/cli.md", *sorted(root.glob("docs/reference/cli/*.md"))]:
        text = re.sub(r"(?ms)^```.*?^```", "", read(page))
        yield from re.findall(r"(?ms)^#+ ([^\n]+)\n(.*?)(?=^#|\Z)", text)


def rows(body: str) -> Iterator[list[str]]:
    """Yields the cells of the table rows that start with code, without the backticks of that cell."""
    for name, rest in re.findall(r"(?m)^\| `(.+?)` \| (.*) \|$", body):
        yield [name, *rest.split(" | ")]


def add_arguments(surface: Surface, command: str, body: str) -> None:
    required, positions = [], 0
    for usage, description, default in rows(body):
        if flags := re.match(r"(?:(-\w), )?(-[\w-]+)(.*)", usage):
            short, name, value = flags.groups()
            surface.add(command, f"{name} VALUE" if value else name)
            if value.lstrip().startswith("["):
                surface.add(command, name)
            if short:
                surface.add(command, f"{short} = {name}")
        else:
            name, positions = f"#{positions}", positions + 1
            surface.add(command, name)
        if usage.endswith("..."):
            surface.add(command, f"{name} repeats")
        values = re.sub(r"\([^()]*\)", "", description.partition("Possible values: ")[2])
        surface.add(command, *(f"{name} {value}" for value in re.findall(r"(?:^|, )`([^`]+)`", values)))
        if name == "-X":
            surface.add(command, *(f"-X {key}" for key in re.split(", | or ", re.split(r": |\. ", description)[1])))
        # Other defaults are prose.
        if literal := re.fullmatch(r"`([^`]+)`|(\d\S*)", default):
            surface.add(command, f"{name} default = {literal[1] or literal[2]}")
        if default == "required":
            required.append(name)
    surface.add(command, only(required))
