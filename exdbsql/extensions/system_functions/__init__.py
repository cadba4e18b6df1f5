"""The less common system information, administration and statistics functions (PostgreSQL's manual, 9.26, 9.27, 28.2)."""

from typing import Final

from exdbsql.extensions.system_functions.declarations import NAMES, REFUSED
from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "system_functions", None, "system functions", functions=NAMES, refused=REFUSED)
