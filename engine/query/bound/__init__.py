"""Binds the text of any definition, and prints it for another dictionary.

The dictionary stores texts and no form with IDs, because digests, dumps and mixed clusters need a text that binds to the
same objects.
"""
