"""The tests that are expected to fail, and those that are not run."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

DOCS = Path(__file__).resolve().parents[3] / "docs"
LIST = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())


@dataclass(frozen=True)
class Difference:
    reason: str
    tests: list[str]
    manual: str
    error: str


def differences() -> dict[str, Difference]:
    """By test."""
    return {test: Difference(**entry) for entry in LIST["difference"] for test in entry["tests"]}


def skipped() -> list[str]:
    return [test for entry in LIST["skipped"] for test in entry["tests"]]


def is_in_manual(place: str) -> bool:
    page, anchor = place.split("#")
    headings = re.findall("^#+ (.+)", (DOCS / page).read_text(), re.MULTILINE)
    return anchor in (re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)
