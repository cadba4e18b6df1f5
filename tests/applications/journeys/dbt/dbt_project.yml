name: farm
profile: farm
version: 1.0.0
models:
  farm:
    +persist_docs: {relation: true, columns: true}
