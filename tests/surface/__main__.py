"""The commands of scripts/surface."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from . import breaks, lists
from .kinds import KINDS, extract
from .model import ROOT, Unreadable


def check(kinds: list[str]) -> int:
    found = [
        f"{kind}: {problem}"
        for kind in kinds
        for problem in breaks.find(extract(kind, ROOT), lists.load(kind), breaks.accepted(kind))
    ]
    if found:
        print(*found, sep="\n")
        print('These changes can break programs written for a release. See "Public surface" in docs/internals/testing.md.')
    return 1 if found else 0


def record(release: str, revision: str, kinds: list[str]) -> int:
    def git(*arguments: str) -> bytes:
        return subprocess.run(["git", *arguments], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout

    commit = git("rev-parse", "--verify", f"{revision}^{{commit}}").decode().strip()
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["tar", "-xC", directory], input=git("archive", commit), check=True)
        lists.record(release, commit, {kind: extract(kind, Path(directory)).entries for kind in kinds})
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/surface")
    commands = parser.add_subparsers(dest="command", required=True)
    checking = commands.add_parser("check", help="compare the working tree with every recorded release")
    recording = commands.add_parser("record", help="add a release to tests/surface/released")
    recording.add_argument("version")
    recording.add_argument("commit")
    for command in checking, recording:
        command.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    options = parser.parse_args()
    try:
        return check(options.kinds) if options.command == "check" else record(options.version, options.commit, options.kinds)
    except (Unreadable, subprocess.CalledProcessError) as error:
        print(f"scripts/surface: {error}", file=sys.stderr)
        return 1


sys.exit(main())
