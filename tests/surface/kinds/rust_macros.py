"""Expands `macro_rules!` macros, which declare some public types. Fragments end at a separator instead of being parsed."""

import re
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

from ..model import Unreadable

TOKEN = re.compile(
    r"""//[^\n]* | b?"(?:\\.|[^"\\])*" | b?'(?:\\.|[^'\\])' | \d[\w.]* | ['$]?\w+
      | :: | [-=]> | [-+*/%^|&=!<>]= | && | \|\| | << | >> | \.\.=? | \S""",
    re.DOTALL | re.VERBOSE,
)
CLOSING = {"(": ")", "[": "]", "{": "}"}


class Group(NamedTuple):
    opening: str
    tokens: "Tokens"


Tokens: TypeAlias = list[str | Group]
# Each variable has its text, or the bindings of every round of the repetition that contains it.
Bindings: TypeAlias = "dict[str, str | list[Bindings]]"


def expand(definition: str, invocation: str) -> str:
    """Both arguments are source text, which ends with the delimited rules or arguments."""
    rules, arguments = (groups(lex(text))[-1].tokens for text in (definition, invocation))
    for pattern, body in zip(groups(rules)[::2], groups(rules)[1::2], strict=True):
        bindings: Bindings = {}
        if match(pattern.tokens, arguments, 0, bindings) == len(arguments):
            return substitute(body.tokens, bindings)
    raise Unreadable(f"cannot expand `{invocation.splitlines()[0]}`")


def lex(text: str) -> Tokens:
    stack: list[Tokens] = [[]]
    for token in TOKEN.findall(text):
        if token in CLOSING:
            group = Group(token, [])
            stack[-1].append(group)
            stack.append(group.tokens)
        elif token in CLOSING.values():
            stack.pop()
        elif token.startswith("///"):
            stack[-1] += ["#", Group("[", ["doc", "=", '""'])]
        elif not token.startswith("//"):
            stack[-1].append(token)
    return stack[0]


def groups(tokens: Tokens) -> list[Group]:
    return [token for token in tokens if isinstance(token, Group)]


def elements(tokens: Tokens) -> Iterator[tuple[str | Group, str | None]]:
    """Yields each token with None, and each repetition `$(...),*` as its group with its separator."""
    rest = iter(tokens)
    for token in rest:
        if token == "$":
            group, separator = next(rest), str(next(rest))
            if separator in "*+?":
                separator = ""
            else:
                next(rest)
            yield group, separator
        else:
            yield token, None


def match(pattern: Tokens, tokens: Tokens, position: int, bindings: Bindings) -> int | None:
    """Returns the position after the tokens that match."""
    parts = elements(pattern)
    for part, separator in parts:
        token = tokens[position] if position < len(tokens) else None
        if isinstance(part, Group) and separator is not None:
            position = match_repetition(part.tokens, separator, tokens, position, bindings)
        elif isinstance(part, str) and part.startswith("$"):
            _, (fragment, _) = next(parts), next(parts)
            end = fragment_end(str(fragment), tokens, position)
            if end == position:
                return None
            bindings[part], position = substitute(tokens[position:end], {}), end
        elif isinstance(part, Group) and isinstance(token, Group):
            if part.opening != token.opening or match(part.tokens, token.tokens, 0, bindings) != len(token.tokens):
                return None
            position += 1
        elif part == token:
            position += 1
        else:
            return None
    return position


def match_repetition(pattern: Tokens, separator: str, tokens: Tokens, position: int, bindings: Bindings) -> int:
    rounds: list[Bindings] = []
    start = position
    while True:
        found: Bindings = {}
        end = match(pattern, tokens, start, found)
        if end is None or end == start:
            break
        rounds.append(found)
        position, start = end, end + bool(separator)
        if separator and tokens[end:start] != [separator]:
            break
    bindings.update(dict.fromkeys(variables(pattern), rounds))
    return position


def fragment_end(fragment: str, tokens: Tokens, position: int) -> int:
    if position == len(tokens):
        return position
    if fragment in ("ident", "literal", "lifetime", "block", "tt"):
        return position + (fragment != "ident" or str(tokens[position]).isidentifier())
    separators, depth = (",", ";", "=>", "=") if fragment == "ty" else (",", ";", "=>"), 0
    while position < len(tokens) and (depth or tokens[position] not in separators):
        if fragment == "ty":
            depth += {"<": 1, ">": -1, ">>": -2}.get(str(tokens[position]), 0)
        position += 1
    return position


def variables(tokens: Tokens) -> Iterator[str]:
    for token in tokens:
        if isinstance(token, Group):
            yield from variables(token.tokens)
        elif token.startswith("$") and token != "$":
            yield token


def substitute(tokens: Tokens, bindings: Bindings) -> str:
    words = []
    for part, separator in elements(tokens):
        if isinstance(part, str):
            words.append("crate" if part == "$crate" else str(bindings.get(part, part)))
        elif separator is None:
            words.append(part.opening + substitute(part.tokens, bindings) + CLOSING[part.opening])
        else:
            values = (bindings.get(name) for name in variables(part.tokens))
            rounds = next((value for value in values if isinstance(value, list)), [])
            words.append(f" {separator} ".join(substitute(part.tokens, bindings | each) for each in rounds))
    return " ".join(words)
