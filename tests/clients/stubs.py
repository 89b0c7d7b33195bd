"""Compiles the messages of the gRPC API, for tests that send requests without a library."""

import sys
from functools import cache
from pathlib import Path
from typing import Any

import grpc

# `grpc.protos` compiles the files that it finds in Python's path.
sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))


@cache
def compile_proto(name: str) -> Any:
    return grpc.protos(f"flotilla/v1/{name}.proto")
