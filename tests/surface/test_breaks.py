"""The lists keep the entries of every release, and an accepted break covers nothing else."""

import re
import tempfile
import unittest
from pathlib import Path

from . import breaks, lists
from .breaks import Accepted
from .model import ROOT, Entry, Surface, only

KEPT, DROPPED, ADDED = Entry("a::B", "kept(&self) -> [u8;2]"), Entry("a::B", ".dropped: u8"), Entry("c", "added")


def surface_of(*entries: Entry) -> Surface:
    surface = Surface()
    for entry in entries:
        surface.add(*entry)
    return surface


class Lists(unittest.TestCase):
    def test_each_entry_is_stored_once_with_its_releases(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            for release, entries in [("1", {KEPT, ADDED}), ("2", {KEPT, ADDED}), ("1", {KEPT, DROPPED})]:
                lists.record(release, "commit", {"kind": entries}, directory)
            self.assertEqual(lists.load("kind", directory), {KEPT: ["1", "2"], DROPPED: ["1"], ADDED: ["2"]})
            self.assertEqual((directory / "kind.txt").read_text().count("kept"), 1)

    def test_every_release_of_the_soak_is_recorded(self) -> None:
        [releases] = re.findall(r"(?m)^releases=\(([^)]+)\)", (ROOT / "scripts/lib/prepare").read_text("utf-8"))
        for version, commit in (release.split("=") for release in releases.split()):
            recorded = lists.releases().get(version, "")
            self.assertTrue(recorded.startswith(commit), f"run scripts/surface record {version} {commit}")


class Breaks(unittest.TestCase):
    def test_an_exception_covers_only_entries_that_ended_with_its_release(self) -> None:
        found = breaks.find(Surface(), {KEPT: ["1", "2"], DROPPED: ["1"]}, [Accepted("1", "a::*")])
        self.assertEqual(list(found), [f"`{KEPT}` of 2 is gone"])

    def test_an_unused_exception_is_reported(self) -> None:
        [problem] = breaks.find(surface_of(KEPT), {KEPT: ["1"]}, [Accepted("1", "a::*")])
        self.assertIn("matches no break", problem)

    def test_a_closed_set_may_shrink_but_not_grow(self) -> None:
        released = Entry("f", only(["a", "b"]))
        for names, problem in [(["a"], None), ([], None), (["a", "c"], "gained c")]:
            self.assertEqual(surface_of(Entry("f", only(names))).problem(released), problem)
        self.assertEqual(Surface().problem(released), "is gone")
