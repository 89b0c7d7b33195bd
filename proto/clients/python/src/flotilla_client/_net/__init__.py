"""Connections, credentials, retries and routing."""
