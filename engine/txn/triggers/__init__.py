"""The firing of triggers. A statement that can fire none does not use this package.

`relations` selects the triggers for an event. `statement` writes rows and fires BEFORE triggers, and `events` then fires
referential actions and AFTER triggers. `deferred` keeps the events of constraint triggers until the commit.
"""
