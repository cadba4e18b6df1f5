"""The application as it was at migration 0001. A site runs this code until it is updated."""
