"""The lists keep the entries of the previous release, and an upgrade step covers only the breaks that it names."""

import re
import tempfile
import unittest
from pathlib import Path

from . import breaks, lists
from .model import ROOT, Entry, Surface, Unreadable, only

KEPT, DROPPED, ADDED = Entry("a::B", "kept(&self) -> [u8;2]"), Entry("a::B", ".dropped: u8"), Entry("c", "added")

CHANGELOG = """# Changelog

## 2.0.0-dev (unreleased)

### Upgrade steps

An introduction with `other`.

- Replace `flotilla old
  command` with `new`:

  ```sh
  # A comment
  flotilla new
  ```

- Remove `--flag`.

### Changes

- `changed` is faster.

## 1.0.0

### Upgrade steps

- Remove `older`.
"""


def surface_of(*entries: Entry) -> Surface:
    surface = Surface()
    for entry in entries:
        surface.add(*entry)
    return surface


class Lists(unittest.TestCase):
    def test_a_release_replaces_the_recorded_one(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            for version, entries in [("1", {KEPT, ADDED}), ("2", {KEPT, DROPPED})]:
                lists.record(version, "commit", {"kind": entries}, directory)
            self.assertEqual((lists.release(directory), lists.load("kind", directory)), (("2", "commit"), {KEPT, DROPPED}))

    def test_the_release_of_the_soak_is_recorded(self) -> None:
        [(version, commit)] = re.findall(r"(?m)^releases=\((\S+)=(\S+)\)", (ROOT / "scripts/lib/prepare").read_text("utf-8"))
        recorded, full_commit = lists.release()
        self.assertEqual((recorded, full_commit[: len(commit)]), (version, commit), "run scripts/surface record")


class Breaks(unittest.TestCase):
    def test_only_the_upgrade_steps_after_the_release_count(self) -> None:
        self.assertEqual(breaks.upgrade_steps(CHANGELOG, "1.0.0"), [["flotilla old command", "new"], ["--flag"]])
        released = CHANGELOG.replace("2.0.0-dev (unreleased)", "2.0.0")
        self.assertEqual(breaks.upgrade_steps(released, "1.0.0"), breaks.upgrade_steps(CHANGELOG, "1.0.0"))
        self.assertEqual(breaks.upgrade_steps(released, "2.0.0"), [])
        self.assertRaises(Unreadable, breaks.upgrade_steps, CHANGELOG, "0.9.0")

    def test_a_group_names_each_of_its_items(self) -> None:
        changelog = CHANGELOG.replace("`--flag`", "`a::b::{C,\n  d}`")
        self.assertEqual(breaks.upgrade_steps(changelog, "1.0.0")[1], ["a::b::C", "a::b::d"])

    def test_one_step_must_name_a_member_and_its_owner(self) -> None:
        problem = f"`{DROPPED}` is gone; no upgrade step names `a::B` and `dropped`"
        for steps, is_accepted in [
            ([["a::B::dropped"]], True),
            ([["other"], ["dropped", "a::B"]], True),
            ([], False),
            ([["a::B"]], False),
            ([["a::B"], ["dropped"]], False),
            ([["a::B::dropped_too"]], False),
            ([["a::BC::dropped"]], False),
        ]:
            found = breaks.find(surface_of(KEPT), {KEPT, DROPPED}, steps)
            self.assertEqual(list(found), [] if is_accepted else [problem], steps)

    def test_a_removed_owner_covers_its_contents_but_a_remaining_one_does_not(self) -> None:
        module = Entry("a", "mod")
        released = {module, KEPT, DROPPED, ADDED}
        self.assertEqual(list(breaks.find(surface_of(ADDED), released, [["a"]])), [])
        self.assertEqual(len(list(breaks.find(surface_of(module, ADDED), released, [["a"]]))), 2)
        self.assertEqual(list(breaks.find(surface_of(module, ADDED), released, [["a::B"]])), [])

    def test_the_names_of_each_form_of_entry(self) -> None:
        for owner, fact, names in [
            ("Cluster", "rpc Scrub(ScrubRequest) ScrubResponse", ["Cluster", "Scrub"]),
            ("Admin", "async health(&self) -> Health", ["Admin", "health"]),
            ("flotilla topic list", "--output default = table", ["flotilla topic list", "--output"]),
            ("flotilla topic list", "#0", ["flotilla topic list"]),
            ("flotilla, in errors", "exit_code", ["flotilla", "exit_code"]),
            ("flotilla_groups", "label state", ["flotilla_groups", "state"]),
            ("Client.close", "returns: None", ["Client.close"]),
            ("aio.Client.close", "async returns: None", ["aio.Client.close"]),
            ("Options", only(["a"]), ["Options"]),
        ]:
            self.assertEqual(breaks.names_of(Entry(owner, fact), surface_of(Entry(owner, "kept")), {owner}), names)

    def test_the_order_of_a_union_is_ignored(self) -> None:
        surface = surface_of(Entry("f", 'returns: Promise<"a" | "b">'))
        self.assertIsNone(surface.problem(Entry("f", 'returns: Promise<"b" | "a">')))
        self.assertIsNotNone(surface.problem(Entry("f", 'returns: Promise<"c" | "a">')))

    def test_a_closed_set_may_shrink_but_not_grow(self) -> None:
        released = Entry("f", only(["a", "b"]))
        for names, problem in [(["a"], None), ([], None), (["a", "c"], "gained c")]:
            self.assertEqual(surface_of(Entry("f", only(names))).problem(released), problem)
        self.assertEqual(Surface().problem(released), "is gone")
