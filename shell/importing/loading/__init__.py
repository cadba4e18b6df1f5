"""Runs the steps of an import on the target, in one transaction."""
