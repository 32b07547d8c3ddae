"""A troupe does not wait until the host of all its members is declared dead. This file is also its worker."""

import sys

import odeon
from hosts import dev_cluster, until


class Ping(odeon.Message[bool]): ...


class Member(odeon.Actor, name="stranded.member", troupe=odeon.Troupe(max=4, idle=1), requires="allowed"):
    def ping(self, _: Ping) -> bool:
        return True


def test_a_troupe_whose_only_host_is_down_gets_a_member_elsewhere():
    with dev_cluster("--capability", "h3:allowed=true", f"{sys.executable} {__file__}", hosts=3) as cluster:
        until(lambda: cluster.run("doctor").returncode == 0)
        troupe = odeon.block(cluster.system.create(Member)).blocking
        assert troupe.ask(Ping())
        cluster.odeon("capability", "set", "allowed=true")
        cluster.odeon("dev", "--kill", "h3")
        until(lambda: [len(row["members"]) for row in cluster.odeon("troupes")] == [2])
        assert troupe.ask(Ping())


if __name__ == "__main__":
    odeon.run(Member, processes=1)
