"""Transactions. Start with :mod:`.transaction` and :mod:`.commits`.

A transaction reads a snapshot (:mod:`.reading`), and buffers its rows (:mod:`.writes`) and its DDL (:mod:`.altering`).
Its commit checks constraints (:mod:`.integrity`) and, in a cluster, is certified (:mod:`.certifying`). It then becomes
a new version of the state that all transactions share (:mod:`.shared`).
"""
