"""Converts credentials to the settings of the Python libraries."""

import ssl
import time
from typing import Any

from credentials import SCRAM_MECHANISMS, Credentials

TOKEN_REFRESH_SECONDS = 3600


def librdkafka_settings(credentials: Credentials) -> dict[str, Any]:
    settings: dict[str, Any] = {
        "security.protocol": credentials.protocol,
        "ssl.ca.location": credentials.ca,
        "ssl.certificate.location": credentials.identity,
        "ssl.key.location": credentials.identity,
        "sasl.mechanism": credentials.mechanism,
    }
    if credentials.mechanism in ("PLAIN", *SCRAM_MECHANISMS):
        settings |= {"sasl.username": credentials.user, "sasl.password": credentials.token}
    if credentials.mechanism == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (credentials.token, time.time() + TOKEN_REFRESH_SECONDS)
    return {name: value for name, value in settings.items() if value}


def python_options(credentials: Credentials, token_provider: object) -> dict[str, Any]:
    """Returns the options of kafka-python or aiokafka."""
    options: dict[str, Any] = {"security_protocol": credentials.protocol}
    if credentials.ca:
        options["ssl_context"] = ssl.create_default_context(cafile=credentials.ca)
    if credentials.identity:
        options["ssl_context"].load_cert_chain(credentials.identity)
    if credentials.mechanism:
        options |= {
            "sasl_mechanism": credentials.mechanism,
            "sasl_plain_username": credentials.user,
            "sasl_plain_password": credentials.token,
            "sasl_oauth_token_provider": token_provider,
        }
    return options
