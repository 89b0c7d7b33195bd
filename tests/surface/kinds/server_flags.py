"""The commands and flags of `flotilla-server`, from its clap declarations."""

import re
from pathlib import Path

from ..model import Surface, Unreadable, only
from .rust_items import Item, Workspace, segments


def extract(root: Path, surface: Surface) -> None:
    workspace = Workspace(root)
    found = workspace.resolve(workspace.crate("flotilla_server").module, ["command", "Arguments"])
    if not found:
        raise Unreadable("crates/server has no command::Arguments")
    surface.add("flotilla-server", only(add_arguments(workspace, surface, "flotilla-server", found[0])))


def add_arguments(workspace: Workspace, surface: Surface, command: str, declaration: Item) -> list[str]:
    """Returns the required arguments."""
    required = []
    for field in declaration.members():
        kind, attributes = field.part("type"), field.attributes
        inner = re.sub(r"^(?:Option|Vec)<(.*)>$", r"\1", kind)
        types = workspace.resolve(field.module, segments(inner)[:1] if "(" in inner else segments(inner))
        if "#[command(flatten)]" in attributes:
            required += add_arguments(workspace, surface, command, types[0])
        elif "#[command(subcommand)]" in attributes:
            for variant in types[0].members():
                subcommand = f"{command} {kebab_case(variant.part('name'))}"
                surface.add(subcommand, only(add_arguments(workspace, surface, subcommand, variant)))
        else:
            options = dict(re.findall(r"""[(,](\w+)(?:=["']([^"']*))?""", attributes))
            name = kebab_case(field.part("name"))
            flag = f"--{options['long'] or name}" if "long" in options else f"<{name}>"
            facts = [flag if kind == "bool" else f"{flag} VALUE"]
            facts += [f"{flag} {key} = {options[key]}" for key in options if re.match("short|env|default_", key)]
            if "default_missing_value" in options:
                facts.append(flag)
            if kind.startswith("Vec<"):
                facts.append(f"{flag} repeats")
            for enum in types:
                if "ValueEnum" in enum.attributes:
                    facts += [f"{flag} {kebab_case(variant.part('name'))}" for variant in enum.members()]
            surface.add(command, *facts)
            if alias := options.get("alias") or options.get("visible_alias"):
                surface.add(command, *(fact.replace(flag, f"--{alias}") for fact in facts))
            if kind == inner and kind != "bool" and "default_value" not in attributes:
                required.append(flag)
    return required


def kebab_case(name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])|_", "-", name).lower()
