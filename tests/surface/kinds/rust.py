"""Everything that a program can name through `flotilla_client`. Paths in signatures are reduced to their last segment."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from ..model import Surface, only
from .rust_items import Item, Module, Workspace, segments, text

# The injected bugs of mutation testing, which no shipped build contains.
EXCLUDED = ("types::mutant", "types::Mutant", "types::planted")
PATH = re.compile(r"\w+(?:\s*::\s*\w+)*")


def extract(root: Path, surface: Surface) -> None:
    workspace = Workspace(root)
    client = workspace.crate("flotilla_client").module
    paths: dict[Item, list[str]] = defaultdict(list)
    for path, item in exports(workspace, client, ""):
        paths[item].append(path)
    implemented = implementations(workspace, set(paths))
    for item, names in paths.items():
        kind, facts = "mod" if item.inner else item.node.type.split("_")[0], [*declared(item), *implemented[item]]
        for index, path in enumerate(sorted(names, key=lambda path: (path.count("::"), path))):
            surface.add(path, kind)
            # Members are recorded under the shortest path only.
            surface.add(path, *facts, implied=index > 0)
            surface.add(path, *(fact.removeprefix("const ") for fact in facts), implied=True)


def exports(workspace: Workspace, module: Module, prefix: str) -> Iterator[tuple[str, Item]]:
    for name, bindings in list(module.names.items()):
        for binding, path in bindings:
            if not binding.is_pub or binding.is_hidden or prefix + name in EXCLUDED:
                continue
            # The declaration itself stands for an item of another project.
            for item in (workspace.resolve(module, path) if path else []) or [binding]:
                if name != "*" and not item.is_hidden and (item.is_pub or item.inner):
                    yield prefix + name, item
                if item.inner:
                    yield from exports(workspace, item.inner, prefix if name == "*" else f"{prefix}{name}::")
    if not module.parent:
        for item in workspace.items:
            if item.module.root is module and "#[macro_export]" in item.attributes and not item.is_hidden:
                yield f"{prefix}{item.part('name')}!", item


def declared(item: Item) -> Iterator[str]:
    kind, members = item.node.type, item.members()
    if kind in ("function_item", "const_item", "static_item", "type_item"):
        yield signature(item, "")
    elif item.part("type_parameters") or item.part("bounds"):
        yield "generics" + normalize(item.part("type_parameters") + item.part("bounds") + where_clause(item))
    for derive in re.findall(r"derive\((.*?)\)", item.attributes):
        yield from PATH.findall(normalize(derive).replace("Error", "Error, Display"))
    name = item.part("name")
    if kind == "struct_item":
        yield from fields(item, name)
    elif kind == "enum_item":
        for variant in members:
            if not variant.is_hidden:
                yield variant_of(variant, name)
                if variant.part("body") and "#[non_exhaustive]" in variant.attributes:
                    yield from (variant.part("name") + field for field in fields(variant, name))
        if "#[non_exhaustive]" not in item.attributes:
            yield only(variant.part("name") for variant in members)
    elif kind == "trait_item":
        yield from (signature(member, name) for member in members if not member.is_hidden)
        yield only(member.part("name") for member in members if not member.part("body") and not member.part("value"))


def fields(item: Item, owner: str) -> Iterator[str]:
    is_tuple = item.part("body").startswith("(")
    members = {str(index) if is_tuple else member.part("name"): member for index, member in enumerate(item.members())}
    is_variant = item.node.type == "enum_variant"
    for name, member in members.items():
        if (member.is_pub or is_variant) and not member.is_hidden:
            yield f".{name}: {normalize(text(member.node) if is_tuple else member.part('type'), owner)}"
    if "#[non_exhaustive]" not in item.attributes and not is_variant and all(member.is_pub for member in members.values()):
        # With a hidden field, a struct expression must end with `..`, so that new fields break nothing.
        is_open = any(member.is_hidden for member in members.values())
        yield "constructible" if is_open else only(members)


def variant_of(variant: Item, owner: str) -> str:
    """An exhaustive variant is one entry with all its fields."""
    name, body = variant.part("name"), variant.part("body")
    if "#[non_exhaustive]" in variant.attributes:
        return f"{name}{{..}}"
    members = sorted(field[1:] for field in fields(variant, owner))
    return f"{name}{{{', '.join(members)}}}" if body else name


def implementations(workspace: Workspace, public: set[Item]) -> dict[Item, list[str]]:
    """Assigns each `impl` to the first public type in its header, unless the header also names a private item."""
    found: dict[Item, list[str]] = defaultdict(list)
    for block in workspace.items:
        if block.node.type != "impl_item" or block.is_hidden:
            continue
        target, trait = block.part("type"), block.part("trait")
        named = [item for path in PATH.findall(f"{target} {trait}") for item in workspace.resolve(block.module, segments(path))]
        if not named or not public.issuperset(named):
            continue
        owner, name = named[0], named[0].part("name")
        if trait:
            is_own = re.fullmatch(r"Self(<.*>)?", normalize(target, name))
            header = normalize(trait if is_own else f"{trait} for {target}", name)
            types = [member for member in block.members() if member.node.type == "type_item"]
            found[owner] += [header, *(f"{header} {signature(member, name)}" for member in types)]
        else:
            found[owner] += [signature(member, name) for member in block.members() if member.is_pub and not member.is_hidden]
    return found


def signature(item: Item, owner: str) -> str:
    """Omits the names of parameters and the values of constants."""
    name = item.part("name") if owner else ""
    parameters = item.node.child_by_field_name("parameters")
    if not parameters:
        # An array that counts the rows of a table grows with it.
        value = re.sub(r";.*\. *len *\(\)", ";_", item.part("type") or item.part("bounds"))
        return f"{name or 'type'}{normalize(item.part('type_parameters'))}: {normalize(value, owner)}"
    types = [
        text(parameter.child_by_field_name("type")) or re.sub(r"^mut ", "", text(parameter))
        for parameter in parameters.named_children
        if parameter.type.endswith("parameter")
    ]
    modifiers = "".join(f"{text(child)} " for child in item.node.children if child.type == "function_modifiers")
    result = f"->{item.part('return_type')}" if item.part("return_type") else ""
    rest = f"{item.part('type_parameters')}({','.join(types)}){result}{where_clause(item)}"
    return f"{modifiers}{name or 'fn'}{normalize(rest, owner)}"


def where_clause(item: Item) -> str:
    return "".join(f" {text(child).rstrip(',')}" for child in item.node.children if child.type == "where_clause")


def normalize(source: str, owner: str = "") -> str:
    source = re.sub(r" ?([^\w ']) ?", r"\1", " ".join(re.sub(r"//.*", "", source).split()))
    source = re.sub(r"\b(?:[a-z_][a-z0-9_]*::)+|,(?=[>)])", "", source.replace("< '", "<'"))
    return (re.sub(rf"\b{owner}\b", "Self", source) if owner else source).replace(",", ", ").replace("->", " -> ")
