"""Reads CSV, JSON and Parquet files, and workbooks."""
