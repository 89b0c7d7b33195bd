"""The settings of nodes, topics and queue groups. Tests keep `node.toml` and the manual's table equal to the code."""

import json
import re
import tomllib
from pathlib import Path
from typing import Any

from ..model import Surface, read, rust_sources


def extract(root: Path, surface: Surface) -> None:
    node = read(root / "deploy/config/node.toml")
    # The settings are commented out. Other comments start with one space.
    add_table(surface, "node", tomllib.loads(re.sub(r"(?m)^#(?! \S)", "", node)))
    # Tables with names that the operator chooses are examples in comments.
    for table, body in re.findall(r"(?m)^# \[([\w.]+)\.\w+\]\n((?:# \w+ = .*\n)+)", node):
        surface.add(f"node.{table}.NAME", *re.findall(r"(?m)^# (\w+)", body))
    for page in root.glob("docs/using/topics.md"):
        for name, default in re.findall(r"(?m)^\| `(\w+)` \| `--[\w-]+` \| `?(.*?)`? \|", read(page)):
            surface.add("topic", f"{name} = {default}")
    for source in rust_sources(root, "crates/types/src/queue_settings.rs").values():
        for name, default in re.findall(r'\b\d+,\s+\w+,\s+(\w+): [^,]+,\s+\w+,\s+"([^"]*)"', source):
            surface.add("queue", f"{name} = {default}")


def add_table(surface: Surface, owner: str, table: dict[str, Any]) -> None:
    for key, value in table.items():
        if isinstance(value, dict) and value:
            add_table(surface, f"{owner}.{key}", value)
        else:
            surface.add(owner, f"{key} = {json.dumps(value)}")
