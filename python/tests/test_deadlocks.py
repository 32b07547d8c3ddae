"""Handlers in different processes that ask each other at the same time."""

import json
from concurrent.futures import ThreadPoolExecutor

from hosts import dev_cluster

APP = """
import asyncio, pathlib, odeon

class Meet(odeon.Message[str]):
    folder: str
    number: int

class Ping(odeon.Message[str]): ...

class Peer(odeon.Actor, name="test.peer"):
    async def meet(self, meet: Meet) -> str:
        folder = pathlib.Path(meet.folder)
        (folder / str(meet.number)).touch()
        while len(list(folder.glob("[0-9]"))) < 3:
            await asyncio.sleep(0.01)
        try:
            return await self.ctx.named(Peer, meet.number % 3 + 1).ask(Ping(), 60)
        except odeon.Cycle:
            return "cycle"

    def ping(self, _: Ping) -> str:
        return "pong"

odeon.run(Peer)
"""


def test_one_ask_of_a_ring_across_three_hosts_is_refused(tmp_path):
    (app := tmp_path / "app.py").write_text(APP)
    with dev_cluster(hosts=3) as cluster, ThreadPoolExecutor() as threads:
        cluster.odeon("deploy", "peers", app)

        def meet(number):
            name, fields = f"test.peer/{number}", json.dumps({"folder": str(tmp_path), "number": number})
            cluster.odeon("create", "test.peer", "--name", name, "--on", f"h{number}")
            return cluster.odeon("ask", name, "Meet", fields, "--timeout", "60s")

        assert sorted(threads.map(meet, [1, 2, 3])) == ["cycle", "pong", "pong"]
