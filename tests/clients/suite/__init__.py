"""Runs Apache Kafka's own client tests for client_suite.py."""
