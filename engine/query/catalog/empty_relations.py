"""The columns of the catalogs whose kind of object does not exist in exdbsql.

A catalog belongs here only while "no rows" is the true answer. One that cannot be filled truthfully must not exist.
"""

from typing import Final

LAYOUTS: Final = {
    "pg_amproc": "oid:o amprocfamily:o amproclefttype:o amprocrighttype:o amprocnum:s amproc:o",
    "pg_conversion": (
        "oid:o conname:n connamespace:o conowner:o conforencoding:i contoencoding:i conproc:o condefault:b"
    ),
    "pg_event_trigger": "oid:o evtname:n evtevent:n evtowner:o evtfoid:o evtenabled:c evttags:T",
    "pg_foreign_data_wrapper": "oid:o fdwname:n fdwowner:o fdwhandler:o fdwvalidator:o fdwacl:T fdwoptions:T",
    "pg_foreign_server": "oid:o srvname:n srvowner:o srvfdw:o srvtype srvversion srvacl:T srvoptions:T",
    "pg_foreign_table": "ftrelid:o ftserver:o ftoptions:T",
    "pg_inherits": "inhrelid:o inhparent:o inhseqno:i inhdetachpending:b",
    "pg_init_privs": "objoid:o classoid:o objsubid:i privtype:c initprivs:T",
    "pg_largeobject": "loid:o pageno:i data",
    "pg_largeobject_metadata": "oid:o lomowner:o lomacl:T",
    "pg_parameter_acl": "oid:o parname paracl:T",
    "pg_partitioned_table": (
        "partrelid:o partstrat:c partnatts:s partdefid:o partattrs:v partclass:V partcollation:V partexprs"
    ),
    "pg_policies": "schemaname:n tablename:n policyname:n permissive roles:T cmd qual with_check",
    "pg_policy": "oid:o polname:n polrelid:o polcmd:c polpermissive:b polroles:O polqual polwithcheck",
    "pg_prepared_xacts": "transaction:o gid prepared:t owner:n database:n",
    "pg_publication": (
        "oid:o pubname:n pubowner:o puballtables:b pubinsert:b pubupdate:b pubdelete:b pubtruncate:b pubviaroot:b"
    ),
    "pg_publication_namespace": "oid:o pnpubid:o pnnspid:o",
    "pg_publication_rel": "oid:o prpubid:o prrelid:o prqual prattrs:v",
    "pg_publication_tables": "pubname:n schemaname:n tablename:n attnames:N rowfilter",
    "pg_rules": "schemaname:n tablename:n rulename:n definition",
    "pg_seclabel": "objoid:o classoid:o objsubid:i provider label",
    "pg_seclabels": "objoid:o classoid:o objsubid:i objtype objnamespace:o objname provider label",
    "pg_shseclabel": "objoid:o classoid:o provider label",
    "pg_stat_user_functions": "funcid:o schemaname:n funcname:n calls:l total_time:f self_time:f",
    "pg_stats": (
        "schemaname:n tablename:n attname:n inherited:b null_frac:f avg_width:i n_distinct:f most_common_vals:T "
        "most_common_freqs:F histogram_bounds:T correlation:f most_common_elems:T most_common_elem_freqs:F "
        "elem_count_histogram:F"
    ),
    "pg_statistic_ext": (
        "oid:o stxrelid:o stxname:n stxnamespace:o stxowner:o stxstattarget:i stxkeys:v stxkind:T stxexprs"
    ),
    "pg_subscription": (
        "oid:o subdbid:o subskiplsn subname:n subowner:o subenabled:b subbinary:b substream:b subtwophasestate:c "
        "subdisableonerr:b subconninfo subslotname:n subsynccommit subpublications:T"
    ),
    "pg_subscription_rel": "srsubid:o srrelid:o srsubstate:c srsublsn",
    "pg_transform": "oid:o trftype:o trflang:o trffromsql:o trftosql:o",
    "pg_user_mapping": "oid:o umuser:o umserver:o umoptions:T",
    "pg_user_mappings": "umid:o srvid:o srvname:n umuser:o usename:n umoptions:T",
}
