"""The versions on which results depend, and the hooks that keep former results."""
