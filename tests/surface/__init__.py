"""Compares the public surface of the sources with that of every release. scripts/surface runs it."""
