"""Desktop mode, without a check for updates."""

from pathlib import Path

SERVER_MODE = MASTER_PASSWORD_REQUIRED = UPGRADE_CHECK_ENABLED = USE_OS_SECRET_STORAGE = WTF_CSRF_ENABLED = False
DATA_DIR = str(Path("data").resolve())
