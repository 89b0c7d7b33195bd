"""Parses the crates of the workspace with tree-sitter, and resolves paths to the items that they name."""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

from ..model import Unreadable, read
from . import rust_macros

PARSER = Parser(Language(tree_sitter_rust.language()))
NOT_SHIPPED = ("#[cfg(test)]", '#[cfg(feature="mutants")]')


def text(node: Node | None) -> str:
    return node.text.decode() if node and node.text else ""


@dataclass(eq=False)
class Item:
    node: Node
    # Without white space.
    attributes: str
    module: "Module"
    # The contents, if the item is a module.
    inner: "Module | None" = None

    def part(self, name: str) -> str:
        return text(self.node.child_by_field_name(name))

    def members(self) -> list["Item"]:
        """The fields, variants or associated items. Those of a tuple are types, which get their visibility as an attribute."""
        body = self.node.child_by_field_name("body")
        return list(items_in(body, self.module)) if body else []

    @property
    def is_pub(self) -> bool:
        return any(text(child) == "pub" for child in self.node.children[:1]) or self.attributes.endswith("pub")

    @property
    def is_hidden(self) -> bool:
        return "#[doc(hidden)]" in self.attributes


@dataclass(eq=False)
class Module:
    parent: "Module | None"
    items: list[Item] = field(default_factory=list)
    # What each name declares, or imports with a path. The name of a glob import is `*`.
    names: dict[str, list[tuple[Item, list[str] | None]]] = field(default_factory=lambda: defaultdict(list))

    @property
    def root(self) -> "Module":
        return self.parent.root if self.parent else self


def parse(source: str, origin: object) -> Node:
    tree = PARSER.parse(source.encode()).root_node
    if has_error(tree):
        raise Unreadable(f"cannot parse {origin}")
    return tree


def has_error(node: Node) -> bool:
    """Ignores function bodies, which may use syntax that is newer than the grammar."""
    return node.type != "block" and node.has_error and (node.is_error or node.is_missing or any(map(has_error, node.children)))


def items_in(parent: Node, module: Module) -> Iterator[Item]:
    attributes = ""
    for node in parent.named_children:
        if node.type in ("attribute_item", "visibility_modifier"):
            attributes += "".join(text(node).split())
        elif not node.type.endswith("comment"):
            if not any(condition in attributes for condition in NOT_SHIPPED):
                yield Item(node, attributes, module)
            attributes = ""


def imports(node: Node | None, prefix: list[str]) -> Iterator[tuple[str, list[str]]]:
    """Yields the name and the path of each leaf of a `use` declaration."""
    assert node, "a use declaration has a path"
    if node.type == "use_list":
        for child in node.named_children:
            yield from imports(child, prefix)
    elif node.type == "scoped_use_list":
        yield from imports(node.child_by_field_name("list"), prefix + segments(text(node.child_by_field_name("path"))))
    elif node.type == "use_wildcard":
        yield "*", prefix + segments(text(node))
    else:
        path = prefix + segments(text(node.child_by_field_name("path") if node.type == "use_as_clause" else node))
        path = path[:-1] if path[-1] == "self" else path
        yield text(node.child_by_field_name("alias")) or path[-1], path


def segments(path: str) -> list[str]:
    return re.findall(r"\w+", path)


class Workspace:
    """Loads each crate when a path first leads to it."""

    def __init__(self, root: Path) -> None:
        self.directory = root / "crates"
        self.crates: dict[str, Item] = {}
        self.items: list[Item] = []

    def crate(self, name: str) -> Item:
        if name not in self.crates:
            file = self.directory / name.removeprefix("flotilla_").replace("_", "-") / "src/lib.rs"
            tree, module, start = parse(read(file), file), Module(None), len(self.items)
            self.crates[name] = Item(tree, "", module, module)
            self.load(tree, module, file, file.parent)
            self.expand_macros(start, file)
        return self.crates[name]

    def load(self, tree: Node, module: Module, file: Path, directory: Path) -> None:
        for item in items_in(tree, module):
            # A call with parentheses is parsed as a statement.
            item.node = item.node.children[0] if item.node.type == "expression_statement" else item.node
            self.items.append(item)
            module.items.append(item)
            name = item.part("name")
            if item.node.type == "use_declaration":
                for name, path in imports(item.node.child_by_field_name("argument"), []):
                    module.names[name].append((item, path))
            elif item.part("macro") == "include":
                included = file.parent / text(item.node).split('"')[1]
                self.load(parse(read(included), included), module, included, directory)
            elif name and item.node.type != "macro_definition":
                module.names[name].append((item, None))
            if item.node.type == "mod_item":
                item.inner, body, source = Module(module), item.node.child_by_field_name("body"), file
                if not body:
                    source = directory / f"{name}.rs"
                    source = source if source.exists() else directory / name / "mod.rs"
                    body = parse(read(source), source)
                self.load(body, item.inner, source, directory / name)

    def expand_macros(self, start: int, file: Path) -> None:
        """Expands the macros of the crate whose items begin at `start`. The loop also visits the items that this adds."""
        macros = [item for item in self.items[start:] if item.node.type == "macro_definition"]
        for index, item in enumerate(self.items):
            name = segments(item.part("macro"))[-1:] if index >= start else []
            candidates = [macro for macro in macros if [macro.part("name")] == name]
            if candidates:
                macro = max(candidates, key=lambda macro: macro.module is item.module)
                source = rust_macros.expand(text(macro.node), text(item.node))
                self.load(parse(source, f"the expansion of {name[0]}!"), item.module, file, file.parent)

    def resolve(self, module: Module, path: list[str], visited: frozenset[tuple[Module, str]] = frozenset()) -> list[Item]:
        """Returns nothing for an item outside the workspace. A function and a module can share a name."""
        first, *rest = path
        if first in ("crate", "self", "super"):
            scope = {"crate": module.root, "self": module, "super": module.parent or module}[first]
            return self.resolve(scope, rest, visited) if rest else [Item(parse("", first), "", scope, scope)]
        found = [self.crate(first)] if first.startswith("flotilla_") else self.look_up(module, first, visited)
        if rest:
            return [each for item in found if item.inner for each in self.resolve(item.inner, rest, visited)]
        return found

    def look_up(self, module: Module, name: str, visited: frozenset[tuple[Module, str]]) -> list[Item]:
        bindings = module.names.get(name, [])
        declared = [item for item, path in bindings if not path]
        if (module, name) in visited:
            return declared
        paths = [path for _, path in bindings if path] if bindings else [[*(path or []), name] for _, path in module.names["*"]]
        return declared + [item for path in paths for item in self.resolve(module, path, visited | {(module, name)})]
