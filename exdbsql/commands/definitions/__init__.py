"""Executes DDL, and the other statements that create or replace whole tables.

This package may import what `commands` may import.
"""
