"""Merges views, subqueries, common tables and SQL functions into their readers, or moves work into them."""
