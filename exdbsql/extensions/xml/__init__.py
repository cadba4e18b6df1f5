"""The type xml (PostgreSQL's manual, sections 8.13 and 9.15)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "xml",
    None,
    "XML documents and content",
    types=("xml",),
    functions=(
        *("xml_is_well_formed", "xml_is_well_formed_content", "xml_is_well_formed_document"),
        *("xmlagg", "xmlcomment", "xmlconcat2"),
    ),
    refused=(
        *("xpath", "xpath_exists", "xmlvalidate", "cursor_to_xml", "cursor_to_xmlschema"),
        *(
            f"{source}_to_{form}"
            for source in ("database", "query", "schema", "table")
            for form in ("xml", "xmlschema", "xml_and_xmlschema")
        ),
    ),
    oid_count=20,
)
