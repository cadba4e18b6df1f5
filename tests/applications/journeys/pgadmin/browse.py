"""Opens the tabs of each kind of object, the dashboard, the search and the query tool."""

import importlib.util
import os
import sys
import time

sys.path.insert(0, importlib.util.find_spec("pgadmin4").submodule_search_locations[0])
app = importlib.import_module("pgAdmin4").app
app.PGADMIN_INT_KEY = ""
client = app.test_client()

DATABASE, USER = os.environ["PGDATABASE"], os.environ["PGUSER"]
ROUTES = {tuple(one.rule.split("/")[2:4]) for one in app.url_map.iter_rules()}
ONLY = {"database": DATABASE, "role": USER, "language": "plpgsql", "catalog": None, "cast": None}
WITH_STATISTICS = ("database", "table", "index", "column", "sequence", "function")
DEFINITIONS = {
    "function": "SELECT n * 3",
    "procedure": "DELETE FROM sale",
    "trigger_function": "NEW.changed = now()",
    "trigger": "EXECUTE FUNCTION public.stamp()",
    "view": "price > 5",
    "mview": "sum(article.price)",
    "index": "price DESC",
}
failures, paths, definitions = [], {}, {}


def call(url, body=None):
    response = client.get(url) if body is None else client.post(url, json=body)
    if response.status_code == 200:
        return response.get_json(silent=True)
    failures.append(f"{url}: {response.text[:300]}")
    return {}


def children(kind, path):
    for child in call(f"/browser/{kind}/children/{path}").get("data", []):
        member = child["_type"].removeprefix("coll-")
        is_group = member != child["_type"] or member == "constraints"
        yield from call(f"/browser/{member}/nodes/{path}/").get("data", []) if is_group else [child]


def visit(parent, parent_path):
    for node in children(parent, parent_path):
        kind, name, path = node["_type"], node["label"], f"{parent_path}/{node['_id']}"
        if ONLY.get(kind, name) != name or sum(kind == seen for seen, _ in paths) >= 4:
            continue
        paths[kind, name] = path
        tabs = ["obj", "sql", "dependency", "dependent", *["stats"] * (kind in WITH_STATISTICS)]
        shown = {tab: call(f"/browser/{kind}/{tab}/{path}") for tab in tabs if (kind, tab) in ROUTES}
        definitions[kind] = f"{definitions.get(kind, '')}\n{shown.get('sql')}"
        if kind in ("database", "schema", "table", "view"):
            visit(kind, path)


def query(database, sql):
    call(f"/sqleditor/initialize/sqleditor/1/1/{database}", {"dbname": DATABASE})
    call("/sqleditor/query_tool/start/1", {"sql": sql, "explain_plan": None})
    while True:
        time.sleep(0.5)
        if (result := call("/sqleditor/poll/1")["data"])["status"] != "Busy":
            return result


client.get("/", follow_redirects=True)
login = {"host": os.environ["PGHOST"], "port": int(os.environ["PGPORT"]), "db": DATABASE, "username": USER}
options = {"name": "node", "role": None, "connect_now": False, "connection_params": []}
server = call("/browser/server/obj/1/", login | options)["node"]["_id"]
assert call(f"/browser/server/connect/1/{server}", {"password": "unused"}), failures
visit("server", f"1/{server}")
database = paths["database", DATABASE].removeprefix("1/")
for page in ("activity", "locks", "prepared"):
    call(f"/dashboard/{page}/{database}")
call(f"/dashboard/config/{server}")
call(f"/dashboard/dashboard_stats/{database}?chart_names=session_stats,tps_stats,ti_stats,to_stats,bio_stats")
found = call(f"/search_objects/search/{database}?text=article&type=all")
table = {"name": "made", "schema": "public", "relowner": USER, "columns": [{"name": "id", "cltype": "integer"}]}
call(f"/browser/table/obj/{paths['schema', 'public']}/", table)
assert not failures, "\n".join(failures)

assert "article_pkey" in {one["name"] for one in found["data"]}
for kind, text in DEFINITIONS.items():
    assert text in definitions[kind], definitions[kind]
result = query(database, "SELECT id, name FROM shop ORDER BY 1")
assert [name for _, name in result["result"]] == ["north", "south"] and result["primary_keys"], result
