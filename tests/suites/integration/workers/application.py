"""A small application as users write it: client, mirror and lock are made at module level.

Servers import it, and then fork. As a program, it sends its requests through a pool of processes.
"""

import json
import multiprocessing
import os
import sys

from raftudp import Client

client = Client(timeout=30)
client.put("started", "yes")  # so the parent has a session
settings = client.mirror("settings/")
LOCK = client.lock("count", ttl=600)


def work(name):
    client.put(f"written/{name}", name)
    with LOCK:
        client.put("count", client.get("count").value + b"+")
    return {
        "process": os.getpid(),
        "read": client.get(f"written/{name}").value.decode(),
        "colour": settings["settings/colour"].decode(),
    }


def application(request, respond):
    body = json.dumps(work(request["PATH_INFO"][1:])).encode()
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]


if __name__ == "__main__":
    with multiprocessing.get_context("fork").Pool(3, maxtasksperchild=3) as pool:
        for line in sys.stdin:
            print(json.dumps(pool.map(work, line.split(), chunksize=1)), flush=True)
