"""The operations that compare.py sends to both servers. Each module's `observe` yields cases and their observations."""
