"""An application that counts the threads of its process after each call at module level."""

import json
import sys
import warnings

from raftudp import Client

threads = {}
unread = {}


def count(after):
    threads[after] = len(sys._current_frames())


client = Client(timeout=30)
count("Client")
client.put("read/a", "at import")
count("put")
with client.lock("migration"), client.lease(60):
    client.get("read/a")
count("lock")
with client.watch("read/") as watch:
    next(watch)
count("watch")
with warnings.catch_warnings(action="ignore"):
    Client(timeout=30).get("read/a")
count("a dropped client")
with Client(timeout=30) as closed:
    closed.status()
    closed.begin_anew()
count("close")
client.mirror("unread/", on_change=unread.update)
settings = client.mirror("read/")
assert settings["read/a"] == b"at import"
count("mirror")
client.put("read/a", "again")
settings.sync()
assert settings["read/a"] == b"again"
count("sync")


def application(_request, respond):
    texts = {"read": settings["read/a"].decode(), "unread": unread.get(b"unread/a", b"").decode()}
    body = json.dumps({"threads": threads, **texts}).encode()
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]
