"""The journey of Synapse."""

import json
import os
import sys
import time
from pathlib import Path
from urllib.request import Request, urlopen

import yaml


def configure():
    path = Path("hs.yaml")
    settings = yaml.safe_load(path.read_text()) | {
        "database": {"name": "psycopg2", "allow_unsafe_locale": True, "args": {"dbname": os.environ["PGDATABASE"]}},
        "listeners": [
            {"port": 8008, "type": "http", "bind_addresses": ["127.0.0.1"], "resources": [{"names": ["client"]}]}
        ],
        "trusted_key_servers": [],
        "federation_domain_whitelist": [],
        "send_federation": False,
        "registration_shared_secret": "journey",
    }
    del settings["log_config"]
    path.write_text(yaml.safe_dump(settings))


def call(method, path, body=None, token=None):
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    with urlopen(Request(f"http://127.0.0.1:8008/_matrix/client/v3/{path}", data, headers, method=method)) as reply:
        return json.load(reply)


def log_in(user):
    return call("POST", "login", {"type": "m.login.password", "user": user, "password": "secret"})["access_token"]


def matches(term, token):
    found = call("POST", "search", {"search_categories": {"room_events": {"search_term": term}}}, token)
    return found["search_categories"]["room_events"]["count"]


def talk(node):
    cook, guest = log_in(f"cook{node}"), log_in(f"guest{node}")
    room = call("POST", "createRoom", {"name": "Kitchen", "invite": [f"@guest{node}:localhost"]}, cook)["room_id"]
    call("POST", f"join/{room}", {}, guest)
    for number, text in enumerate(("the kettle is boiling", "two kettles are enough")):
        call("PUT", f"rooms/{room}/send/m.room.message/{number}", {"msgtype": "m.text", "body": text}, cook)
    for path in ("sync", f"rooms/{room}/messages?dir=b"):
        assert "kettle is boiling" in json.dumps(call("GET", path, token=guest))
    assert [matches(term, guest) for term in ("kettle", "kettle -boil", '"two kettles"', "teapot")] == [2, 1, 1, 0]
    for _ in range(120):  # The directory is filled in the background.
        if users := call("POST", "user_directory/search", {"search_term": "coo"}, guest)["results"]:
            break
        time.sleep(0.5)
    assert [user["user_id"] for user in users] == [f"@cook{node}:localhost"]


if __name__ == "__main__":
    {"configure": configure, "talk": talk}[sys.argv[1]](*sys.argv[2:])
