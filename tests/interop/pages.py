"""Type-checks the examples of docs/using/python.md or typescript.md, and runs them against three nodes with TLS and tokens.

Run it in a temporary directory, in which this Python and Node.js can import the packages; see scripts/lib/prepare-clients.
Each code block is a program, and a `text` block after it has its output lines, in any order. In a comment before the block,
`terminate` sends SIGTERM after that output, and `jaeger` leaves the example to pages_jaeger.py. A `standalone`
example starts its own node, and does not get the cluster's variables.
"""

import os
import re
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT = 120
EXAMPLE = re.compile(r"(?:<!-- test: ([a-z ]+) -->\n)?```(?:python|ts)\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.DOTALL)


@dataclass
class Example:
    path: Path
    marks: list[str]
    expected: list[str]

    def run(self, variables: Mapping[str, str]) -> list[str]:
        """Verifies the exit code and any expected output, and returns the output."""
        is_python = self.path.suffix == ".py"
        command = [sys.executable, "-Bu", self.path.name] if is_python else ["node", f"{self.path.stem}.mjs"]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("FLOTILLA_", "OTEL_"))}
        inherited.pop("FORCE_COLOR", None)
        lines = []
        with subprocess.Popen(command, env={**inherited, **variables}, stdout=subprocess.PIPE, text=True) as child:
            assert child.stdout
            watchdog = threading.Timer(TIMEOUT, child.kill)
            watchdog.start()
            try:
                for line in child.stdout:
                    lines.append(line.rstrip("\n"))
                    if "terminate" in self.marks and len(lines) == len(self.expected):
                        child.terminate()
                child.wait()
            finally:
                watchdog.cancel()
                child.kill()
        if child.returncode != 0 or (self.expected and sorted(lines) != sorted(self.expected)):
            sys.exit(f"error: {self.path} exited with {child.returncode} and printed {lines}, expected {self.expected}")
        print(f"{self.path}: ok", flush=True)
        return lines


def extract(language: str, *, jaeger: bool = False) -> list[Example]:
    """Writes each example to a file that is named after its line, and type-checks the files."""
    page = (ROOT / f"docs/using/{language}.md").read_text()
    examples = []
    for match in EXAMPLE.finditer(page):
        marks, code, output = match.groups("")
        if ("jaeger" in marks) == jaeger:
            line = page.count("\n", 0, match.start(2))
            # The TypeScript examples must also run unchanged as JavaScript.
            for suffix in [".py"] if language == "python" else [".mjs", ".mts"]:
                path = Path(f"{language}_line_{line}{suffix}")
                path.write_text(code)
            examples.append(Example(path, marks.split(), output.splitlines()))
    assert examples, f"{language}.md has no examples"
    check_types(language, [example.path for example in examples])
    return examples


def check_types(language: str, paths: Sequence[Path]) -> None:
    if language == "python":
        command = [os.environ["MYPY"], "--python-executable", sys.executable, "--follow-imports", "silent"]
    else:
        command = [os.environ["TSC"], "--noEmit", "--skipLibCheck", "--module", "node16", "--types", "node"]
    subprocess.check_call([*command, "--strict", *paths])


@contextmanager
def running(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Yields the environment variables of a client."""
    try:
        cluster.control("up")
        yield cluster.variables
    finally:
        cluster.control("down", "--wipe")


def new_cluster() -> Cluster:
    return Cluster(Path(tempfile.mkdtemp(dir=Path.cwd())))


def main(language: str) -> None:
    examples = extract(language)
    cluster = new_cluster()
    standalone = {"FLOTILLA_SERVER": str(cluster.server)}
    with running(cluster) as variables:
        for example in examples:
            assert example.expected, f"the page shows no output for {example.path}"
            example.run(standalone if "standalone" in example.marks else variables)


if __name__ == "__main__":
    main(*sys.argv[1:])
