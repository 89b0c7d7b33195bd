"""Bearer tokens and TLS credentials. Errors never contain a secret."""

import os
import re
import ssl

import grpc

from .. import _clock
from .._errors import InvalidArgumentError
from .._runtime import log
from .files import FilePath, read_text

_RELOAD_INTERVAL = 10
_PEM_MAX = 16 << 20


class Token:
    def __init__(self, text: str | None, file: FilePath | None) -> None:
        if text is not None and file is not None:
            raise InvalidArgumentError("both token and token_file are set, expected only one")
        self._value = _read_token(file) if file is not None else None if text is None else _parse("token", text)
        # A pipe can be read only once.
        self._file = os.path.abspath(file) if file and os.path.isfile(file) else None
        self._loaded = _clock.monotonic()
        self._has_warned = False

    def get(self, *, reload: bool = False) -> str | None:
        if self._file and (reload or _clock.monotonic() >= self._loaded + _RELOAD_INTERVAL):
            self._loaded = _clock.monotonic()
            try:
                self._value, self._has_warned = _read_token(self._file), False
            except InvalidArgumentError as error:
                if not self._has_warned:
                    log.warning("using the previous token: %s", error.message)
                self._has_warned = True
        return self._value


def tls(cafile: FilePath | None, cert: FilePath | None, cert_key: FilePath | None) -> grpc.ChannelCredentials:
    if cert_key and not cert:
        raise InvalidArgumentError("cert_key is set without cert; set both")
    cafile = cafile or ssl.get_default_verify_paths().cafile
    return grpc.ssl_channel_credentials(
        root_certificates=_read_pem("cafile", cafile, "CERTIFICATE") if cafile else None,
        certificate_chain=_read_pem("cert", cert, "CERTIFICATE") if cert else None,
        private_key=_read_pem("cert_key", cert_key or cert, "PRIVATE KEY") if cert else None,
    )


def _read_pem(what: str, path: FilePath, label: str) -> bytes:
    text = read_text(what, path, _PEM_MAX)
    if not re.search(f"-----BEGIN (RSA |EC |TRUSTED )?{label}-----", text):
        raise InvalidArgumentError(f"{what} {path} contains no {label.lower()}, expected an unencrypted PEM file")
    return text.encode()


def _read_token(path: FilePath) -> str:
    return _parse(f"token_file {path}", read_text("token_file", path))


def _parse(what: str, text: str) -> str:
    if not isinstance(text, str):
        raise TypeError(f"{what} has type {type(text).__name__}, expected a string")
    if not re.fullmatch(r"[!#-&(-~]+", token := text.strip()):
        defect = "contains spaces, quotes or characters other than visible ASCII" if token else "is empty"
        raise InvalidArgumentError(f"{what} {defect}, expected a single line with only the token")
    return token
