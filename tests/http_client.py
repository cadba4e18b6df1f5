"""Requests to a node's HTTP port. They ignore any proxy in the environment."""

import http.client
import ssl
from base64 import b64encode
from contextlib import closing
from typing import NamedTuple
from urllib.parse import urlsplit

from prometheus_client.parser import text_string_to_metric_families


class Reply(NamedTuple):
    status: int
    text: str
    headers: http.client.HTTPMessage


def basic(login):
    return "Basic " + b64encode(login.encode()).decode()


def get(url, login=None, *, ca=None, method="GET", **headers):
    parts = urlsplit(url)
    if parts.scheme == "https":
        context = ssl.create_default_context(cafile=ca)
        connection = http.client.HTTPSConnection(parts.netloc, timeout=30, context=context)
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=30)
    if login is not None:
        headers["Authorization"] = basic(login)
    with closing(connection):
        connection.request(method, parts.path, headers=headers)
        response = connection.getresponse()
        return Reply(response.status, response.read().decode(), response.headers)


def readiness(url):
    """The text of /ready, or None while the port is closed."""
    try:
        reply = get(url + "ready")
    except ConnectionError:
        return None
    assert reply.status == (200 if reply.text == "ready\n" else 503)
    return reply.text.strip()


def metric(url, name, login=None, **labels):
    """The values of the samples that have the given labels."""
    reply = get(url + "metrics", login)
    assert reply.status == 200
    samples = [sample for family in text_string_to_metric_families(reply.text) for sample in family.samples]
    return [one.value for one in samples if one.name == f"exdbsql_{name}" and labels.items() <= one.labels.items()]
