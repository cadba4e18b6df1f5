"""Ordinary mistakes of clients, against three durable nodes that the operating system kills above their memory limit.

`python -m tests.mistakes SECONDS SEED [NAME...]` runs them beside pgbench, and prints each outcome. It needs Linux,
and the right to create a control group below its own.
"""
