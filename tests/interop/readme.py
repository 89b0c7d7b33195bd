"""Runs the first example of the repository's README (`python`) or of the TypeScript package's (`typescript`) on three nodes.

Run it like pages.py, in a directory in which the package is installed.
"""

import re
import sys
from pathlib import Path

from pages import EXAMPLE, ROOT, Example, new_cluster, running


def extract(language: str) -> Example:
    if language == "python":
        _, code, output = EXAMPLE.findall((ROOT / "README.md").read_text())[0]
        example = Example(Path("readme_example.py"), [], output.splitlines())
    else:
        code = re.findall(r"```js\n(.*?)```", (ROOT / "proto/clients/typescript/README.md").read_text(), re.DOTALL)[0]
        example = Example(Path("readme_example.mjs"), ["terminate"], ["print"])
    assert example.expected, "the README shows no output"
    example.path.write_text(code)
    return example


if __name__ == "__main__":
    example = extract(*sys.argv[1:])
    with running(new_cluster()) as variables:
        example.run(variables)
