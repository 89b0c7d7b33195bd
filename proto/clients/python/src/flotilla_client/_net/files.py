"""Reads configuration files as editors save them."""

import codecs
import os
import re

from .._errors import InvalidArgumentError

FilePath = str | os.PathLike[str]

_SECRET = re.compile(r"flotilla_[0-9a-f_]{32}|^eyJ|-----BEGIN")


def read_text(what: str, path: FilePath, limit: int = 1 << 20) -> str:
    """Accepts UTF-8, UTF-16 with a byte order mark, and all line endings."""
    if not isinstance(path, str | os.PathLike):
        raise TypeError(f"{what} has type {type(path).__name__}, expected a path")
    try:
        with open(path, "rb") as file:
            content = file.read(limit + 1)
    except OSError as error:
        if _SECRET.search(str(path)):
            raise InvalidArgumentError(f"{what} is a token or PEM text, expected the path of a file") from None
        raise InvalidArgumentError(f"cannot read {what} {path}: {error.strerror}") from None
    if len(content) > limit:
        raise InvalidArgumentError(f"{what} {path} exceeds the limit of {limit >> 20} MiB")
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return content.decode("utf-16" if is_utf16 else "utf-8-sig", "replace").replace("\r\n", "\n").replace("\r", "\n")
