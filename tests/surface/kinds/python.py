"""The names in `__all__` of the Python package's public modules, as griffe reads them."""

import re
from collections.abc import Iterator
from pathlib import Path

import griffe

from ..model import Surface, only

PACKAGE = "flotilla_client"


def extract(root: Path, surface: Surface) -> None:
    package = griffe.load(PACKAGE, search_paths=[root / "proto/clients/python/src"], allow_inspection=False)
    public = (member for name, member in package.members.items() if not name.startswith("_"))
    modules = [package, *(member for member in public if isinstance(member, griffe.Module))]
    seen = set()
    for module in modules:
        for name in map(str, module.exports or []):
            if name not in module.members:
                continue
            member, path = module.members[name], f"{module.path}.{name}".removeprefix(f"{PACKAGE}.")
            target = member.final_target if isinstance(member, griffe.Alias) else member
            surface.add(path, target.kind.value)
            # Members are recorded under the first path only.
            for owner, fact in describe(path, target):
                surface.add(owner, fact, implied=target.path in seen)
                surface.add(owner, without_type_parameter(fact), implied=True)
            seen.add(target.path)


def without_type_parameter(fact: str) -> str:
    """The package's `T` defaults to `Any`, so `Job` can stand for `Job[T]`, and a parameter of type `T` accepts any object."""
    return re.sub(r"(?<!returns): T$", ": object", re.sub(r"\b(Job|Queue)\[T\]", r"\1", fact))


def describe(path: str, target: griffe.Object) -> Iterator[tuple[str, str]]:
    if isinstance(target, griffe.Function):
        yield from ((path, fact) for fact in signature(target))
    elif isinstance(target, griffe.Attribute):
        yield from ((path, f"= {option}") for option in alternatives(target.value) if target.name != "__version__")
    elif isinstance(target, griffe.Class):
        yield from describe_class(path, target)


def describe_class(path: str, target: griffe.Class) -> Iterator[tuple[str, str]]:
    lineage = [target, *target.mro()]
    bases = {str(base).partition("[")[0] for each in lineage for base in each.bases}
    yield from (
        (path, f"extends {base}") for base in bases if base[0] != "_" and base != "Generic" and "TypedDict" not in bases
    )
    members = {name: member for each in reversed(lineage) for name, member in each.members.items()}
    required = []
    for name, member in members.items():
        if (name.startswith("_") and not name.endswith("__")) or name in ("__slots__", "__post_init__"):
            continue
        if isinstance(member, griffe.Function):
            # A class whose constructor takes private types is created only by the package.
            if name != "__init__" or not any(is_private(parameter.annotation) for parameter in member.parameters):
                yield from describe(f"{path}.{name}", member)
        elif isinstance(member, griffe.Attribute) and "TypedDict" in bases:
            yield from ((path, f"{name}: {option}") for option in alternatives(member.annotation))
            if is_required_key(member):
                required.append(name)
        elif isinstance(member, griffe.Attribute):
            yield path, f"{name}: {member.annotation}" if member.annotation else name
    if "TypedDict" in bases:
        yield path, only(required)
    if "NamedTuple" in bases:
        fields = (name for name, member in members.items() if member.is_attribute and "property" not in member.labels)
        yield path, f"tuple({', '.join(fields)})"


def is_required_key(key: griffe.Attribute) -> bool:
    is_total = isinstance(key.parent, griffe.Class) and str(key.parent.keywords.get("total")) != "False"
    return not str(key.annotation).startswith("NotRequired[") if is_total else str(key.annotation).startswith("Required[")


def signature(function: griffe.Function) -> Iterator[str]:
    """A parameter may accept more types later, so each is an entry."""
    yield f"{'async ' * ('async' in function.labels)}returns: {function.returns}"
    parameters = [parameter for parameter in function.parameters if parameter.name not in ("self", "cls")]
    required = []
    for index, parameter in enumerate(parameters):
        kind = parameter.kind.value if parameter.kind else ""
        name = {"variadic positional": "*", "variadic keyword": "**"}.get(kind, parameter.name)
        if kind.startswith("positional"):
            yield f"#{index} = {name}"
        yield from (f"{name}: {option}" for option in alternatives(parameter.annotation))
        if parameter.default is None:
            required.append(name)
        elif not kind.startswith("variadic") and str(parameter.default) != "None":
            yield f"{name} = {parameter.default}"
    yield only(required)


def alternatives(annotation: str | griffe.Expr | None) -> list[str]:
    """Splits a union, also inside an alias or an `Iterable`."""
    if isinstance(annotation, griffe.ExprName) and annotation.canonical_path.startswith(f"{PACKAGE}."):
        target = annotation.resolved
        value = getattr(target, "value", None) if target and target.is_attribute else None
        if value and "TypeVar(" not in str(value):
            return alternatives(value)
    if isinstance(annotation, griffe.ExprSubscript) and str(annotation.left) == "Iterable":
        return [f"Iterable[{option}]" for option in alternatives(annotation.slice)]
    if isinstance(annotation, griffe.ExprBinOp) and annotation.operator == "|":
        return alternatives(annotation.left) + alternatives(annotation.right)
    if isinstance(annotation, griffe.ExprSubscript) and str(annotation.left) == "Literal":
        return [str(value) for value in getattr(annotation.slice, "elements", [annotation.slice])]
    return [str(annotation)]


def is_private(annotation: str | griffe.Expr | None) -> bool:
    """Whether it names a type of the package outside the modules that declare its public data types."""
    if not isinstance(annotation, griffe.Expr):
        return False
    paths = (name.canonical_path.split(".") for name in annotation.iterate(flat=True) if isinstance(name, griffe.ExprName))
    return any(path[0] == PACKAGE and path[1] not in ("_types", "_options", "_errors") for path in paths)
