"""The rows of ``information_schema``. Each public function that has the name of a view computes that view.

A view shows only the objects that `CatalogSource.role` owns or has a privilege on. The rules for each view are those of
PostgreSQL's manual, chapter 37. This package may import its parent.
"""
