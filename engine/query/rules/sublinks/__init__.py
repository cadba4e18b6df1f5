"""Plans subqueries in expressions, which PostgreSQL calls sublinks. EXISTS and IN are semi-joins and anti-joins."""
