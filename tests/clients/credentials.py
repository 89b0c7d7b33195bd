"""The security settings of a client. A driver receives each field in a variable: DRIVER_CA, DRIVER_TOKEN and so on."""

import os
from dataclasses import asdict, dataclass, fields

TOKEN_MECHANISMS = ("PLAIN", "OAUTHBEARER")
SCRAM_MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512")


@dataclass(frozen=True)
class Credentials:
    # The CA file, which enables TLS.
    ca: str | None = None
    # A PEM file with a private key and its client certificate.
    identity: str | None = None
    # The SASL mechanism that sends the token. For SCRAM, the token is the user's password.
    mechanism: str | None = None
    token: str | None = None
    user: str | None = "ignored"

    @staticmethod
    def from_environment() -> "Credentials":
        return Credentials(*(os.environ.get(f"DRIVER_{field.name.upper()}") for field in fields(Credentials)))

    @property
    def variables(self) -> list[str]:
        return [f"DRIVER_{name.upper()}={value}" for name, value in asdict(self).items() if value]

    @property
    def protocol(self) -> str:
        return ("SASL_" if self.mechanism else "") + ("SSL" if self.ca else "PLAINTEXT")
