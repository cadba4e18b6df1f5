"""An S3 server in memory, with the limits of some providers. It has no bulk delete."""

import base64
import hashlib
import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

DEMAND = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def answer(self):
        url, data = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        name, query = unquote(url.path).removeprefix("/backups").lstrip("/"), dict(parse_qsl(url.query, True))
        with self.server.lock:
            status, body = getattr(self, self.command.lower().replace("head", "get"))(name, query, data)
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        self.send_header("x-amz-checksum-sha256", self.headers.get("x-amz-checksum-sha256", ""))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body * (self.command != "HEAD"))

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer

    def get(self, name, query, data):
        objects = self.server.objects
        if name:
            return (200, objects[name]) if name in objects else (404, error("NoSuchKey"))
        prefix = query.get("prefix", "")
        found = {re.match("[^/]*/?", key[len(prefix) :])[0] for key in objects if key.startswith(prefix)}
        entries = [
            f"<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"
            if key.endswith("/")
            else f"<Contents><Key>{key}</Key><Size>{len(objects[key])}</Size>"
            "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for key in sorted((prefix + one for one in found), key=lambda key: key.endswith("/"))
        ]
        return 200, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>"

    def put(self, name, query, data):
        server, checksum = self.server, self.headers.get("x-amz-checksum-sha256")
        has_condition = "If-None-Match" in self.headers
        if (has_condition and server.conditions == "refused") or (checksum and server.checksums == "refused"):
            return 501, error("NotImplemented")
        if server.checksums == "required" and checksum != base64.b64encode(hashlib.sha256(data).digest()).decode():
            return 400, error("InvalidRequest", DEMAND)
        if "uploadId" in query:
            server.uploads[int(query["uploadId"])][int(query["partNumber"])] = data
        elif has_condition and server.conditions == "obeyed" and name in server.objects:
            return 412, error("PreconditionFailed")
        else:
            server.objects[name] = data
            server.written.append(name)
        return 200, ""

    def post(self, name, query, data):
        uploads = self.server.uploads
        if "delete" in query:
            return 501, error("NotImplemented")
        if "uploads" in query:
            uploads.append({})
            return 200, f"<Result><UploadId>{len(uploads) - 1}</UploadId></Result>"
        self.server.objects[name] = b"".join(part for _, part in sorted(uploads[int(query["uploadId"])].items()))
        return 200, "<Result><ETag>1</ETag></Result>"

    def delete(self, name, query, data):
        if not query:
            self.server.objects.pop(name, None)
        return 204, ""


def error(code, message=""):
    return f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"


@contextmanager
def serving(conditions="obeyed", checksums="refused"):
    """Conditions are "obeyed", "ignored" or "refused", and checksums "refused" or "required"."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket.listen(64)
        server.conditions, server.checksums, server.lock = conditions, checksums, threading.Lock()
        server.objects, server.uploads, server.written = {}, [], []
        server.url = f"s3://backups/shop?endpoint=http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()
