"""Builds a dataset, a chart and a dashboard through Superset's API, and queries them."""

import os

import requests

session = requests.Session()


def api(method, path, **body):
    reply = session.request(method, f"http://127.0.0.1:18088/api/v1/{path}", json=body or None)
    assert reply.ok, (method, path, reply.text)
    return reply.json()


token = api("POST", "security/login", username="ann", password="test-Only-1", provider="db")["access_token"]
session.headers["Authorization"] = f"Bearer {token}"
session.headers["X-CSRFToken"] = api("GET", "security/csrf_token/")["result"]

database = api("POST", "database/", database_name="farm", sqlalchemy_uri=os.environ["SQLALCHEMY_URL"])["id"]
assert "farm" in api("GET", f"database/{database}/schemas/")["result"]
assert api("GET", f"database/{database}/tables/?q=(schema_name:farm)")["count"] == 1
columns = api("GET", f"database/{database}/table_metadata/?schema=farm&name=harvest")["columns"]
assert [column["type"] for column in columns] == ["INTEGER", "TEXT", "NUMERIC", "DATE"]

dataset = api("POST", "dataset/", database=database, schema="farm", table_name="harvest")["id"]
dashboard = api("POST", "dashboard/", dashboard_title="Honey", published=True)["id"]
source = {"datasource_id": dataset, "datasource_type": "table"}
chart = api("POST", "chart/", slice_name="Months", viz_type="table", params="{}", dashboards=[dashboard], **source)[
    "id"
]
assert [one["id"] for one in api("GET", f"dashboard/{dashboard}/charts")["result"]] == [chart]

month = {"columnType": "BASE_AXIS", "sqlExpression": "day", "label": "day", "timeGrain": "P1M"}
total = {"expressionType": "SQL", "sqlExpression": "sum(kg)", "label": "total"}
query = {"columns": [month], "metrics": [total], "orderby": [[total, False]]}
(result,) = api("POST", "chart/data", datasource={"id": dataset, "type": "table"}, queries=[query])["result"]
assert [float(row["total"]) for row in result["data"]] == [5, 2.5]

sql = "SELECT keeper, count(*) AS n FROM harvest GROUP BY 1 ORDER BY 1"
rows = api("POST", "sqllab/execute/", database_id=database, schema="farm", sql=sql)["data"]
assert rows == [{"keeper": "Ann", "n": 2}, {"keeper": "Bo", "n": 1}]

for kind in ("database", "dataset", "chart", "dashboard", "query"):
    assert api("GET", f"{kind}/")["count"] == 1, kind
for kind, number in (("chart", chart), ("dashboard", dashboard), ("dataset", dataset)):
    api("DELETE", f"{kind}/{number}")
    assert api("GET", f"{kind}/")["count"] == 0, kind
