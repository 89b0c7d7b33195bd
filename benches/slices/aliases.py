"""The benchmark programs of 0.2.0, which are symbolic links to benches/speed, and the scenarios that replace them."""

import argparse
from dataclasses import dataclass, field

from .processes import BenchmarkError, say


@dataclass(frozen=True)
class Alias:
    # Each scenario of the program, with those of benches/speed. The key is empty if the program has no scenarios,
    # and the value if there is no replacement.
    scenarios: dict[str, str]
    # The options without an equivalent. Only the switches have no value.
    ignored: str = ""
    switches: list[str] = field(default_factory=list)


ALIASES = {
    "archive": Alias({"cost": "features", "reads": "remote", "restore": "restore"}, "--interval --mib"),
    "console": Alias({"": ""}, "--topics --groups --subjects --loads --idle"),
    "load": Alias(
        {
            "partitions": "produce-1 produce features",
            "overload": "overload",
            "catch-up": "catchup",
            "connections": "producers-1000",
            "idle": "memory",
        },
        "--overload",
    ),
    "python": Alias({"": ""}, "--produce --work"),
    "queues": Alias({"urgent": "urgent", "classes": "pulls", "share": ""}, "--backlog --records"),
    "traces": Alias({"": "features"}, "--untraced --ways"),
    "transactions": Alias({"": "features"}, "--commit-every --partitions", ["--kafka", "--no-flotilla"]),
}


def translate(program: str, arguments: list[str]) -> list[str]:
    """Returns the arguments of benches/speed for a command line of `program`."""
    if not (alias := ALIASES.get(program)):
        return arguments
    original = f"for the original, run `git worktree add ../flotilla-0.2.0 81e46200`, and benches/{program} there"
    parser = argparse.ArgumentParser(f"benches/{program}", description=f"An alias of benches/speed; {original}.")
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=", ".join(alias.scenarios) or argparse.SUPPRESS)
    for option in ("--rounds", "--seconds"):
        parser.add_argument(option, dest=option, metavar="N", help="passed to benches/speed")
    for option in alias.ignored.split():
        parser.add_argument(option, dest=option, metavar="VALUE", help="ignored")
    for option in alias.switches:
        parser.add_argument(option, dest=option, action="store_true", help="adds Kafka" if option == "--kafka" else "ignored")
    given = {name: value for name, value in vars(parser.parse_args(arguments)).items() if value}

    scenarios: list[str] = []
    for name in given.pop("scenarios", alias.scenarios):
        if name not in alias.scenarios:
            parser.error(f"unknown scenario {name}")
        if not alias.scenarios[name]:
            raise BenchmarkError(f"no scenario replaces {f'benches/{program} {name}'.strip()}; {original}")
        scenarios += alias.scenarios[name].split()
    options = ["--peers", "none"]
    if given.pop("--kafka", False):
        scenarios, options = [*scenarios, "transactions"], ["--peers", "kafka-fsync"]
    options += [f"{option}={given.pop(option)}" for option in ("--rounds", "--seconds") if option in given]
    result = [*dict.fromkeys(scenarios), *options]
    ignored = f", without {', '.join(given)}" if given else ""
    say(f"running benches/speed {' '.join(result)}{ignored}; {original}")
    return result
