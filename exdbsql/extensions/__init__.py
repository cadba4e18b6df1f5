"""Types, functions and operator classes that are loaded on first use. Each folder is one family or one extension.

================ ==================== ===================================================
Module           Attribute            Registered in
================ ==================== ===================================================
``__init__``     `MANIFEST`           :mod:`exdbsql.schema.extensions.manifests`
``types``        `TYPES`              :mod:`exdbsql.schema.types.registry`
``functions``    `MODULE`             :mod:`exdbsql.engine.query.functions.registry`
``indexing``     `OPERATOR_CLASSES`   :mod:`exdbsql.engine.mvcc.indexing.operator_classes`
``triggers``     `TRIGGER_FUNCTIONS`  :mod:`exdbsql.engine.txn.triggers.relations`
================ ==================== ===================================================

Only the manifest is required. Clients load ``types``, so it must not import the engine.
"""
