"""Connections, credentials, retries and routing."""

import importlib
import os

_FORK_SUPPORT = "GRPC_ENABLE_FORK_SUPPORT"

# While calls are in flight, gRPC's fork handlers can crash a child process, even one that never uses gRPC. It reads
# this variable when it is first imported.
if _FORK_SUPPORT not in os.environ:
    os.environ[_FORK_SUPPORT] = "0"
    try:
        importlib.import_module("grpc")
    finally:
        del os.environ[_FORK_SUPPORT]
