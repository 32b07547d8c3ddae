"""A deployment lets the web server of the old worker finish its requests."""

from urllib.request import urlopen

from hosts import dev_cluster, free_port, is_listening, until

APP = """
import asyncio, odeon

async def serve(system):
    async def app(scope, receive, send):
        await send({"type": "http.response.start", "status": 200})
        if scope["path"] == "/slow":
            await system.stopping()
            await asyncio.sleep(8)  # Without a grace period, the worker would exit after 5 seconds.
        await send({"type": "http.response.body", "body": b"VERSION"})

    await odeon.asgi(app, system.listener("web"), until=system.stopping(), lifespan="off")

odeon.run(listen={"web": "127.0.0.1:PORT"}, serve=serve)
"""


def test_a_slow_http_request_finishes_in_the_old_version(tmp_path):
    port, app = free_port(), tmp_path / "app.py"
    with dev_cluster() as cluster:

        def deploy(version):
            app.write_text(APP.replace("VERSION", version).replace("PORT", str(port)))
            cluster.odeon("deploy", "web", app)

        deploy("v1")
        until(lambda: is_listening(port, "127.0.0.1"))
        with urlopen(f"http://127.0.0.1:{port}/slow", timeout=60) as slow:
            deploy("v2")
            assert slow.read() == b"v1"
        with urlopen(f"http://127.0.0.1:{port}/", timeout=60) as quick:
            assert quick.read() == b"v2"
