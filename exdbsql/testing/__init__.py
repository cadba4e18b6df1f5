"""The pytest plugin, and the temporary databases that it gives to the tests of applications.

It may import `daemon` and the layers below. pytest imports this module in every run, so it imports nothing.
"""
