"""The reviewed list of differences: a table in the documentation of the Kafka listener."""

import os
import re
from pathlib import Path

PAGE = Path(os.environ.get("FLOTILLA_TEST_DIFFERENCES") or Path(__file__).resolve().parents[3] / "docs/operating/kafka.md")
HEADING = "Tested differences"


def patterns() -> list[str]:
    """Returns the code spans in the first column of the table below HEADING."""
    parts = re.split(rf"^#+ {HEADING}\n", PAGE.read_text(), flags=re.MULTILINE)
    assert len(parts) == 2, f"{PAGE} must have one heading {HEADING!r}"
    rows = [line for line in parts[1].split("\n#")[0].splitlines() if line.startswith("|")]
    return [pattern for row in rows for pattern in re.findall("`([^`]+)`", row.split("|")[1])]


def matches(pattern: str, case: str) -> bool:
    """In a pattern, `*` matches any text."""
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), case) is not None
