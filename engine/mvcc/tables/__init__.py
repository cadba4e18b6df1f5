"""Tables, their indexes and write buffers, and the interface of their stores (:mod:`.storage`)."""
