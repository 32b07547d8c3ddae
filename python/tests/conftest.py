"""Runs `async def` tests. Each gets a `TestSystem` if it has a parameter `system`."""

import asyncio
import inspect
import signal

import pytest

from odeon.testing import TestSystem

pytest_plugins = ["thespian_systems"]

# A shell starts a background job with SIGINT ignored, and the programs under test would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """The tests of one file share a cluster, and all of Thespian's share its default port."""
    for item in items:
        group = "thespian" if item.path.stem.startswith("test_thespian") else item.path.stem
        item.add_marker(pytest.mark.xdist_group(group))


@pytest.fixture
def system():
    """A placeholder, because the real one can only be created on the test's event loop."""


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}

    async def run():
        if "system" not in arguments:
            return await pyfuncitem.obj(**arguments)
        async with TestSystem() as arguments["system"]:
            await pyfuncitem.obj(**arguments)

    asyncio.run(run())
    return True
