"""Keeps the test databases in a standalone folder of their own. Django creates, clones and drops them there."""

from pathlib import Path
from typing import Any, Final

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.backends.postgresql import creation
from django.db.backends.utils import truncate_name

from exdbsql.common.folder_paths import folder_path
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.integrations.django.folders import TEST_FOLDER, Settings, django_errors

_NAME_LENGTH: Final = 50
"""Leaves room for the suffix of a clone. With pytest-xdist, a name includes the path in ``NAME``."""


class DatabaseCreation(creation.DatabaseCreation):  # type: ignore[misc]  # Django has no type annotations
    """The folder is ``TEST["FOLDER"]``, or ``NAME`` with the suffix ``.test``."""

    def _test_folder(self) -> Path:
        settings = self.connection.settings_dict
        with django_errors():
            chosen = settings.get(TEST_FOLDER) or settings["TEST"].get("FOLDER")
            folder = folder_path(chosen or f"{folder_path(settings['NAME'])}.test")
            used = [one.settings_dict for one in connections.all() if isinstance(one.creation, DatabaseCreation)]
            is_used = any(folder.is_relative_to(folder_path(one["NAME"])) for one in used if TEST_FOLDER not in one)
            if is_used or FolderSettings().completed(folder) != FolderSettings():
                raise ImproperlyConfigured(
                    f'tests cannot use {folder}, which belongs to an application; choose another TEST["FOLDER"]'
                )
        return folder

    def _switch_to(self, folder: Path | None) -> None:
        self.connection.close()
        self.connection.close_pool()
        self.connection.settings_dict.pop(TEST_FOLDER, None)
        if folder is not None:
            self.connection.settings_dict[TEST_FOLDER] = folder

    def _get_test_db_name(self) -> str:
        return str(truncate_name(self.connection.settings_dict["TEST"]["NAME"] or "test", _NAME_LENGTH))

    def test_db_signature(self) -> tuple[Path, str]:
        return self._test_folder(), self._get_test_db_name()

    def _create_test_db(self, *arguments: Any, **options: Any) -> Any:
        self._switch_to(self._test_folder())
        return super()._create_test_db(*arguments, **options)

    def set_as_test_mirror(self, primary_settings_dict: Settings) -> None:
        self._switch_to(primary_settings_dict.get(TEST_FOLDER))
        super().set_as_test_mirror(primary_settings_dict)

    def setup_worker_connection(self, _worker_id: int) -> None:
        """A pool that the worker has opened or inherited leads to another database."""
        super().setup_worker_connection(_worker_id)
        self.connection.close_pool()

    def destroy_test_db(self, old_database_name: str | Path | None = None, *arguments: Any, **options: Any) -> None:
        super().destroy_test_db(old_database_name, *arguments, **options)
        if old_database_name is not None:
            self._switch_to(None)
