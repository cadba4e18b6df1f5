"""Moves comments when their objects are renamed."""

from collections.abc import Mapping

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import CommentKey
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap


def moved_comments(dictionary: Dictionary, new_keys: Mapping[CommentKey, CommentKey]) -> PersistentMap[CommentKey, str]:
    """The comments, with those of the given keys under their new keys."""
    comments = dictionary.comments
    return comments.edited([(new, comments[old]) for old, new in new_keys.items() if old in comments], new_keys)


def renamed_comments(dictionary: Dictionary, name: str, new_name: str, *kinds: str) -> PersistentMap[CommentKey, str]:
    """The comments, with those of some kinds on an object under the object's new name."""
    keys = sorted(dictionary.comments_on(name), key=lambda key: (key.kind, key.part))
    return moved_comments(dictionary, {key: replace(key, name=new_name) for key in keys if key.kind in kinds})
