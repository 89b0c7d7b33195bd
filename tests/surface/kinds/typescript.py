"""The TypeScript package's API, which typescript.mjs reads with the compiler."""

import json
import subprocess
from pathlib import Path

from ..model import ROOT, Surface, only

PACKAGE = "proto/clients/typescript"
MODULES = ROOT / PACKAGE / "node_modules"


def extract(root: Path, surface: Surface) -> None:
    command = ["node", str(Path(__file__).with_suffix(".mjs")), str(root / PACKAGE), str(MODULES)]
    for owner, fact, implied in json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout):
        surface.add(owner, only(fact) if isinstance(fact, list) else fact, implied=implied)
