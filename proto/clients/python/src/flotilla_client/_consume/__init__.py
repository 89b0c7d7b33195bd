"""The reader and the group consumer."""
