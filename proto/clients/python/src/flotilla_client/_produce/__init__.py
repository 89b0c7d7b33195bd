"""The idempotent, batching producer."""
