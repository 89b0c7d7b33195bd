"""The commands of scripts/surface."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from . import breaks, lists
from .kinds import KINDS, extract
from .model import ROOT, Unreadable, read


def check(kinds: list[str]) -> int:
    version, _ = lists.release()
    steps = breaks.upgrade_steps(read(ROOT / "docs/changelog.md"), version)
    found = [f"{kind}: {problem}" for kind in kinds for problem in breaks.find(extract(kind, ROOT), lists.load(kind), steps)]
    if found:
        print(*found, sep="\n")
        print(f'These changes can break programs written for {version}. See "Public surface" in docs/internals/testing.md.')
    return 1 if found else 0


def record(release: str, revision: str) -> int:
    def git(*arguments: str) -> bytes:
        return subprocess.run(["git", *arguments], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout

    commit = git("rev-parse", "--verify", f"{revision}^{{commit}}").decode().strip()
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["tar", "-xC", directory], input=git("archive", commit), check=True)
        lists.record(release, commit, {kind: extract(kind, Path(directory)).entries for kind in KINDS})
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/surface")
    commands = parser.add_subparsers(dest="command", required=True)
    checking = commands.add_parser("check", help="compare the working tree with the previous release")
    recording = commands.add_parser("record", help="replace the release in tests/surface/released")
    recording.add_argument("version")
    recording.add_argument("commit")
    checking.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    options = parser.parse_args()
    try:
        return check(options.kinds) if options.command == "check" else record(options.version, options.commit)
    except (Unreadable, subprocess.CalledProcessError) as error:
        print(f"scripts/surface: {error}", file=sys.stderr)
        return 1


sys.exit(main())
