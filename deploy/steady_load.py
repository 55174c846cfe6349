#!/usr/bin/env python3
"""Keeps a steady load on a cluster during an operation such as an upgrade, and counts the failed requests.

Usage: ORAMA_ADMIN_TOKEN=... steady_load.py http://HOST:PORT [PERCENT of the load]

Each line on stdin names the next operation and ends the previous one. The script then prints the counts and checks
that every acknowledged row exists. An empty line pauses the load. Requests are never retried, so the counts show the
failures that a naive client sees. Half of the clients use keep-alive connections. Standard library only.

The exit status is 1 if a request failed, a row was lost, or the rows could not be read.
"""

import asyncio
import base64
import collections
import itertools
import json
import os
import sys
import time
import urllib.parse

PERCENT = int(sys.argv[2]) if len(sys.argv) > 2 else 100
# Requests per second.
RATES = {"calls": 2 * PERCENT, "writes": PERCENT // 2, "publishes": PERCENT // 2}
# Requests per second of each client. A delayed client catches up by at most one second.
CLIENT_RATE = 2
SOCKETS = 16
# Enough to have databases in all data groups.
NAMESPACES = 8
TIMEOUT = 10
# A function that returns 42.
MODULE = (
    b"\0asm\1\0\0\0\1\x0c\2\x60\4\x7f\x7f\x7f\x7f\1\x7f\x60\0\0\2\x23\1\x16wasi_snapshot_preview1\x08fd_write\0\0"
    b"\3\2\1\1\5\3\1\0\1\7\x13\2\6memory\2\0\6_start\0\1\x0a\x0f\1\x0d\0\x41\1\x41\0\x41\1\x41\x10\x10\0\x1a\x0b"
    b"\x0b\x10\1\0\x41\0\x0b\x0a\x08\0\0\0\2\0\0\x0042"
)
URL = urllib.parse.urlsplit(sys.argv[1])
FAILURES = (OSError, EOFError, asyncio.TimeoutError)


class Refused(OSError):
    """An error response or an unexpected result."""


class Connection:
    """A minimal HTTP/1.1 client."""

    def __init__(self) -> None:
        self.reader = self.writer = None

    def close(self) -> None:
        if self.writer:
            self.writer.close()
        self.reader = self.writer = None

    async def ask(self, key: str, line: str, body: bytes | dict, headers="Content-Type: application/json") -> bytes:
        try:
            return await asyncio.wait_for(self.exchange(key, line, body, headers), TIMEOUT)
        except FAILURES:
            self.close()
            raise

    async def exchange(self, key: str, line: str, body: bytes | dict, headers: str) -> bytes:
        if not self.writer or self.reader.at_eof():
            self.close()
            self.reader, self.writer = await asyncio.open_connection(URL.hostname, URL.port)
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers += f"\r\nContent-Length: {len(body)}" if body else ""
        head = f"{line} HTTP/1.1\r\nHost: {URL.netloc}\r\nAuthorization: Bearer {key}\r\n{headers}\r\n\r\n"
        self.writer.write(head.encode() + body)
        status, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
        fields = dict(line.split(": ", 1) for line in lines)
        answer = await self.reader.readexactly(int(fields.get("content-length", 0)))
        if fields.get("connection") == "close":
            self.close()
        if int(status[9:12]) >= 300:
            raise Refused(f"{status[9:12]} {answer[:160].decode(errors='replace')}")
        return answer


class Load:
    def __init__(self) -> None:
        self.running = asyncio.Event()
        self.sent, self.failed = collections.Counter(), collections.Counter()
        self.slowest = 0.0
        self.numbers = itertools.count()
        # The acknowledged rows of each namespace, by its API key.
        self.rows: dict[str, set[int]] = {}

    async def prepare(self) -> None:
        node, admin = Connection(), os.environ["ORAMA_ADMIN_TOKEN"]
        part = b'--part\r\nContent-Disposition: form-data; name="%s"%s\r\n\r\n%s\r\n'
        form = part % (b"name", b"", b"load") + part % (b"wasm", b'; filename="f.wasm"', MODULE) + b"--part--\r\n"
        for _ in range(NAMESPACES):
            made = await node.ask(admin, "POST /v1/admin/namespaces", {"name": f"load-{os.urandom(4).hex()}"})
            key = json.loads(made)["api_key"]
            await node.ask(key, "POST /v1/functions", form, "Content-Type: multipart/form-data; boundary=part")
            await node.ask(key, "POST /v1/rqlite/exec", {"sql": "CREATE TABLE load (id INTEGER PRIMARY KEY)"})
            self.rows[key] = set()

    async def calls(self, node: Connection, key: str) -> None:
        if (answer := await node.ask(key, "POST /v1/functions/load/invoke", {})) != b"42":
            raise Refused(f"unexpected response {answer[:60]}")

    async def writes(self, node: Connection, key: str) -> None:
        row = next(self.numbers)
        await node.ask(key, "POST /v1/rqlite/exec", {"sql": "INSERT INTO load VALUES (?)", "args": [row]})
        self.rows[key].add(row)

    async def publishes(self, node: Connection, key: str) -> None:
        await node.ask(key, "POST /v1/pubsub/publish", {"topic": "load", "data_base64": "NDI="})

    async def sockets(self, node: Connection, key: str) -> None:
        """Listens until the node closes the socket. Ending without a close frame is a failure."""
        upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: "
        await node.ask(key, "GET /v1/pubsub/ws?topic=load", b"", upgrade + base64.b64encode(os.urandom(16)).decode())
        while True:
            # A node sends a ping every 30 s.
            kind, length = await asyncio.wait_for(node.reader.readexactly(2), 30 + TIMEOUT)
            length = int.from_bytes(await node.reader.readexactly(2), "big") if length == 126 else length
            data = await node.reader.readexactly(length)
            if kind == 0x88:
                return
            if kind == 0x89:
                node.writer.write(bytes([0x8A, 0x80 | length, 0, 0, 0, 0]) + data)

    async def client(self, kind: str, number: int, keeps: bool) -> None:
        node, due = Connection(), time.monotonic() + number * 0.618 % 1 / CLIENT_RATE
        for key in itertools.islice(itertools.cycle(self.rows), number, None):
            await self.running.wait()
            due = max(due + 1 / CLIENT_RATE, time.monotonic() - 1)
            await asyncio.sleep(due - time.monotonic())
            began = time.monotonic()
            self.sent[kind] += 1
            try:
                await getattr(self, kind)(node, key)
                if kind in RATES:
                    self.slowest = max(self.slowest, time.monotonic() - began)
            except FAILURES as error:
                self.failed[kind, str(error) if isinstance(error, Refused) else type(error).__name__] += 1
                node.close()
            if not keeps:
                node.close()

    async def lost(self) -> int:
        lost, query = 0, {"sql": "SELECT json_group_array(id) AS ids FROM load"}
        for key, rows in self.rows.items():
            acknowledged, node = set(rows), Connection()
            answer = json.loads(await node.ask(key, "POST /v1/rqlite/query", query))
            lost += len(acknowledged - set(json.loads(answer["items"][0]["ids"])))
            node.close()
        return lost

    async def report(self, operation: str, seconds: float) -> bool:
        """Prints the counts of an operation, and returns whether it passed."""
        sent, failed, slowest = self.sent, self.failed, self.slowest
        self.sent, self.failed, self.slowest = collections.Counter(), collections.Counter(), 0.0
        of_kind = lambda wanted: sum(count for (kind, _), count in failed.items() if kind == wanted)
        counts = ", ".join(f"{of_kind(kind)} of {sent[kind]} {kind}" for kind in [*RATES, "sockets"])
        try:
            lost = await self.lost()
        except FAILURES as error:
            lost = f"unknown ({error!r})"
        rows = sum(map(len, self.rows.values()))
        print(f"{operation} ({seconds:.0f} s): failed {counts}; slowest {slowest:.1f} s; lost {lost} of {rows} rows")
        for (kind, why), count in failed.most_common(8):
            print(f"    {count} {kind}: {why}")
        return lost == 0 and not failed


async def main() -> int:
    sys.stdout.reconfigure(line_buffering=True)
    load = Load()
    await load.prepare()
    clients = [(kind, n, n % 2 == 0) for kind, rate in RATES.items() for n in range(rate // CLIENT_RATE)]
    clients += [("sockets", n, False) for n in range(SOCKETS)]
    tasks = [asyncio.create_task(load.client(*client)) for client in clients]
    print("Ready. Enter the name of an operation.")
    operation, began = "", 0.0
    passed = True
    while True:
        line = await asyncio.to_thread(sys.stdin.readline)
        now = time.monotonic()
        load.running.set() if line.strip() else load.running.clear()
        passed &= await load.report(operation or "a pause", now - (began or now))
        operation, began = line.strip(), now
        for task in tasks:
            if task.done():
                task.result()
        if not line:
            return 0 if passed and not load.failed else 1


sys.exit(asyncio.run(main()))
