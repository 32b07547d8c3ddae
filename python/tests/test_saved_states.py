"""`System.states` on a cluster. The module is also the worker."""

import odeon
from hosts import dev_cluster


class Fill(odeon.Message[None]):
    size: int


class Order(odeon.Actor, name="test.order", durable="always"):
    text: str = ""

    def fill(self, fill: Fill):
        self.text = "x" * fill.size


class Neighbour(Order, name="test.orders"): ...


async def sizes(system):
    return [(key, len(order.text)) async for key, order in system.states(Order)]


def test_a_client_reads_the_states_of_one_type_across_pages():
    with dev_cluster(__file__) as cluster:
        assert odeon.block(sizes(cluster.system)) == []
        expected = [(str(key), 400_000 + key) for key in range(7)]
        for key, size in expected:
            for actor in (Order, Neighbour):
                cluster.system.named(actor, key).blocking.ask(Fill(size))
        assert odeon.block(sizes(cluster.system)) == expected


if __name__ == "__main__":
    odeon.run(Order, Neighbour)
