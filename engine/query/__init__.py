"""The SQL compiler: parses, binds and optimizes statements and generates Python functions.

`prepare` is the entry point. This package may import `schema` and the storage packages of `engine`. Each sub-package
may import only those before it: `ir`, `runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`,
`rules`, `codegen`, `definitions`. The modules of this folder may import all of them.
"""
