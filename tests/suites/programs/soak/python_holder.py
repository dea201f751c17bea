"""The process of a `PythonLock`. It answers each line of its input with one line."""

import ctypes
import gc
import socket
import struct
import sys
import time

from raftudp import Client, ClientError, Held, Lease

SO_ATTACH_FILTER = 26
BPF_RETURN = 0x06


def take_lock(client: Client, name: str, ttl_s: int) -> None:
    with client.lock(name, ttl=ttl_s, timeout=15) as held:
        hold(held, held.token)


def take_leased_key(client: Client, name: str, ttl_s: int) -> None:
    with client.lease(ttl_s) as lease:
        while not (created := client.compare_and_set(name, None, "", lease=lease)):
            lease.check()
            time.sleep(0.25)
        hold(lease, created.revision)


def hold(held: Held | Lease, fencing_number: int) -> None:
    now = time.monotonic()
    left_s = held.left_s
    print(f"{fencing_number} {now + left_s}")
    while (request := input()) != "release":
        if request != "until":
            drop_answers(request == "cut off")
        now = time.monotonic()
        left_s = held.left_s
        print(now + left_s if left_s > 0 else "lost")


def drop_answers(drops: bool) -> None:
    """Set a filter on this process's UDP sockets. The client would find a way around a relay."""
    kept_bytes = 0 if drops else 2**32 - 1
    program = ctypes.create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, kept_bytes))
    setting = struct.pack("HP", 1, ctypes.addressof(program))
    for one in gc.get_objects():
        if type(one) is socket.socket and one.type == socket.SOCK_DGRAM and one.fileno() >= 0:
            one.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, setting)


def main(kind: str, name: str, ttl_s: str) -> None:
    take = {"lock": take_lock, "lease": take_leased_key}[kind]
    with Client() as client:
        while request := sys.stdin.readline().strip():
            try:
                if request == "take":
                    take(client, name, int(ttl_s))
            except ClientError as error:
                print(time.strftime("%T", time.gmtime()), repr(error), file=sys.stderr)
            print()


if __name__ == "__main__":
    main(*sys.argv[1:])
