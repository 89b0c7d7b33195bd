"""Runs the handlers of a queue worker."""
