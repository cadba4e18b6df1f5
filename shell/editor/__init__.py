"""The interactive line editor.

This package may import the layers below the shell. Within `shell`, it may import `connection`, `render`, `execution`,
`commands`.
"""
