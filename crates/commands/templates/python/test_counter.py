import pytest
from httpx import ASGITransport, AsyncClient
from odeon.testing import TestSystem

from {{module}}.actors import Add, Count, Counter
from {{module}}.web import create_app

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def system():
    """Runs actors inside the test."""
    async with TestSystem() as system:
        yield system


async def test_the_count_survives_a_crash(system):
    counter = system.named(Counter, "visits")
    await counter.ask(Add(by=3))
    await system.crash(counter)
    assert await counter.ask(Count()) == 3


async def test_the_api_counts_only_valid_requests(system):
    async with AsyncClient(transport=ASGITransport(create_app(system)), base_url="http://test") as client:
        assert (await client.post("/counters/visits", json={"by": 2})).json() == 2
        assert (await client.post("/counters/visits", json={"by": -1})).status_code == 422
        assert (await client.get("/counters/visits")).json() == 2
