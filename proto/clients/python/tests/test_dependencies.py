"""The lower bounds of the dependencies are the versions that are tested."""

import re
import tomllib
from pathlib import Path


def test_each_lower_bound_is_pinned() -> None:
    tests = Path(__file__).parent
    dependencies = tomllib.loads((tests.parent / "pyproject.toml").read_text())["project"]["dependencies"]
    bounds = {re.sub(r">=([^,]+).*", r"==\1", dependency) for dependency in dependencies}
    assert bounds <= set((tests / "lowest.txt").read_text().splitlines())
