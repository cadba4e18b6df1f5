"""`make soak`: the tests that are too long for CI, within a budget of time."""
