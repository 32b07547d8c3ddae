"""Compares asks with Ray's actor calls. Install the wheel, `ray`, `pydantic` and `numpy`, and use an idle machine.

Both systems get the same objects from a blocking caller in another process, and only one of them runs at a time.
"""

import os
import statistics
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import numpy
from numpy.typing import NDArray

import odeon
from bench import agent
from orders import Line, Order

Array = NDArray[numpy.float64]
ROUNDS, WARM_UP, CALLS = 3, 200, 1000
LINES = [Line(item=item, quantity=2, price=4.5) for item in ("tea", "coffee", "milk")]
ORDER = Order(id=7, customer="Ada", placed=datetime(2026, 1, 1, tzinfo=UTC), lines=LINES)
ARRAY = numpy.random.default_rng(0).random(125_000)
CASES = {"model, echoed": ORDER, "1 MB array, summed": ARRAY.sum(), "1 MB array, echoed": ARRAY}
"""The expected replies."""


class EchoOrder(odeon.Message[Order]):
    value: Order


class EchoArray(odeon.Message[Array]):
    value: Array


class Sum(odeon.Message[float]):
    value: Array


class OnOdeon(odeon.Actor, name="bench.echo"):
    def echo(self, echo: EchoOrder | EchoArray) -> object:
        return echo.value

    def sum(self, of: Sum) -> float:
        return float(of.value.sum())


class OnRay:
    def echo(self, value: object) -> object:
        return value

    def sum(self, value: Array) -> float:
        return float(value.sum())


def measure(system: str, *calls: Callable[[], Any]) -> None:
    for (case, expected), call in zip(CASES.items(), calls, strict=True):
        assert numpy.all(call() == expected)
        micros = []
        for _ in range(WARM_UP + CALLS):
            began = time.perf_counter()
            call()
            micros.append((time.perf_counter() - began) * 1e6)
        percentiles = statistics.quantiles(micros[WARM_UP:], n=100)
        print(f"{system}, {case}: p50 {percentiles[49]:,.0f} µs, p99 {percentiles[98]:,.0f} µs", flush=True)


def on_odeon() -> None:
    with agent(cores=2, worker=__file__) as system:
        ask = system.named(OnOdeon, "one").blocking.ask
        measure("Odeon", lambda: ask(EchoOrder(ORDER)), lambda: ask(Sum(ARRAY)), lambda: ask(EchoArray(ARRAY)))


def on_ray() -> None:
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    import ray

    with ray.init(address="local", num_cpus=2, include_dashboard=False, _node_ip_address="127.0.0.1"):
        actor = ray.remote(OnRay).remote()
        measure(
            f"Ray {ray.__version__}",
            lambda: ray.get(actor.echo.remote(ORDER)),
            lambda: ray.get(actor.sum.remote(ARRAY)),
            lambda: ray.get(actor.echo.remote(ARRAY)),
        )


if __name__ == "__main__":
    if "ODEON_WORKER_FD" in os.environ:
        odeon.run(OnOdeon)
    else:
        for _ in range(ROUNDS):
            on_odeon()
            on_ray()
