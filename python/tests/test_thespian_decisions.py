"""The pure decisions of an admin: conventions, the loss of the quorum, and the choice of a worker."""

from collections import Counter
from dataclasses import replace

from odeon.thespian._budget import affordable_processes, shortage
from odeon.thespian._convention import Announcement, Convention, holder_type
from odeon.thespian._limits import ACTORS_PER_WORKER
from odeon.thespian._locations import Location, parse
from odeon.thespian._pool import Worker, choose
from odeon.thespian._protocol import QuorumEnds, Source
from odeon.thespian._quorum import may_resume, quorum_loss


def system(name, leaders="", invited=""):
    """The first letter of a name is its host. All systems have the same port."""
    here, leaders, invited = ([Location(host, 1900) for host in hosts] for hosts in (name[0], leaders, invited))
    return Announcement(name, "", b"", frozenset(here), tuple(leaders), frozenset(invited))


def change(convention, *joining, leaving=""):
    convention.systems |= {one.admin: one for one in joining}
    convention.systems.pop(leaving, None)
    return ["-+"[has_joined] + one.admin for one, has_joined in convention.update()]


def test_a_leader_sees_its_members_and_no_other_convention():
    view = Convention(system("a", "a"))
    assert change(view, system("b", "a"), system("c"), system("d", "c")) == ["+b"]
    assert change(view, system("a", "a", invited="ac")) == ["+c"]
    assert change(view, leaving="b") == ["-b"]
    assert not view.lacks_leader


def test_a_member_follows_the_first_running_leader():
    view = Convention(system("c", "ab"))
    assert change(view, system("d", "ab")) == [] and view.lacks_leader and not view.others
    assert change(view, system("b", "ab")) == ["+b"]
    assert change(view, system("a", "ab")) == ["-b", "+a"]
    assert [one.admin for one in view.others] == ["a", "d", "b"]
    assert change(view, system("a again", "ab")) == ["-a", "+a again"]
    assert change(view, leaving="a") == []


def test_a_member_takes_the_scope_of_its_names_from_its_leader_or_another_member():
    view = Convention(system("c", "a"))
    assert view.scope("of c") == ""
    change(view, replace(system("x"), scope="of x"), replace(system("b", "a"), scope="of a"))
    assert view.scope("of c") == "of a"
    change(view, replace(system("a"), scope="of the new a"))
    assert view.scope("of c") == "of the new a"
    assert {Convention(system("c", leaders)).scope("own") for leaders in ("", "c", "ab")} == {"own"}


def test_a_name_gets_the_widest_type_that_no_unfit_system_runs():
    a, b, c = (replace(system(name), holder_types=("all", role, name)) for name, role in ("ag", "bg", "cw"))
    assert [holder_type(a, unfit) for unfit in ([], [c], [b, c])] == ["all", "g", "a"]


def test_a_stop_ends_the_quorum_if_no_majority_of_the_voters_remains():
    def ends(*voters, stopping="h0"):
        hosts = [(f"h{number}", "7", state, "voter") for number, state in enumerate(("draining", *voters))]
        return quorum_loss([*hosts, ("m", "1", "up", "member"), ("gone", "1", "left", "witness")], stopping)

    assert ends() == ends("up", "down") == ends("up", "draining") == QuorumEnds("h0", "7")
    assert ends("up", "up", "suspect", "down")
    assert not any([ends("up", "up"), ends("up", "up", "up", "down"), ends("down", stopping="m"), quorum_loss([], "m")])


def test_named_actors_resume_when_a_quorum_runs_without_the_stopping_agent():
    def resumes(state, other, boot="7", is_stopping=False):
        hosts = [("own", "1", "up", "voter"), ("h0", boot, state, "leader"), ("other", "1", other, "voter")]
        return may_resume(hosts, QuorumEnds("h0", "7"), is_stopping)

    assert resumes("down", "draining") and resumes("up", "down", boot="8")
    assert resumes("draining", "down", is_stopping=True) and not resumes("down", "down", is_stopping=True)
    assert not any([resumes("down", "down"), resumes("suspect", "down"), resumes("draining", "up")])


def test_every_spelling_of_loopback_is_one_location():
    assert len({parse(given, 1900) for given in ("localhost", "127.0.0.2:1900", ("", 1900), (None, "1900"))}) == 1
    assert parse("192.0.2.1", 1029) == ("192.0.2.1", 1029)


def test_the_actors_of_a_class_are_spread_over_the_workers_with_room():
    light, heavy = Worker(1, actors=Counter(a=1)), Worker(2, actors=Counter(b=9))
    full, retired = Worker(3, actors=Counter(b=ACTORS_PER_WORKER)), Worker(4, is_retired=True)
    loaded = Worker(5, Source("digest", b"", b"", ""))
    workers = [light, heavy, full, retired, loaded]
    assert choose(workers, 2, "a", None) is heavy
    assert choose(workers, 2, "c", None) is light
    assert choose(workers, 3, "c", None) is None
    assert choose(workers, 2, "a", "digest") is loaded


def test_the_smallest_limit_of_the_enclosing_control_groups_bounds_the_processes(tmp_path):
    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
        return affordable_processes(tmp_path)

    assert write("proc/self/cgroup", "0::/a/b") == write("sys/fs/cgroup/a/b/memory.max", "max") > 20
    assert write("sys/fs/cgroup/a/memory.max", 240 << 20) == 20
    assert write("sys/fs/cgroup/pids.max", 100) == 6


def test_a_shortage_names_the_limit_that_is_used_up_and_caches_count_as_free(tmp_path):
    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")

    assert shortage(1, tmp_path) is None
    write("proc/meminfo", "MemAvailable: 1000000 kB\nSwapFree: 0 kB\nHugePages_Total: 0")
    assert shortage(10, tmp_path) is None
    assert "the machine's memory" in shortage(100, tmp_path)
    write("proc/self/cgroup", "0::/a/b")
    write("sys/fs/cgroup/a/b/memory.max", "max")
    write("sys/fs/cgroup/a/memory.max", 200 << 20)
    write("sys/fs/cgroup/a/memory.current", 199 << 20)
    write("sys/fs/cgroup/a/memory.stat", f"active_file {20 << 20}\ninactive_file {20 << 20}")
    assert shortage(3, tmp_path) is None
    assert "a/memory.max" in shortage(4, tmp_path)
    write("sys/fs/cgroup/pids.max", 100)
    write("sys/fs/cgroup/pids.current", 80)
    assert shortage(1, tmp_path) is None
    assert "pids.max" in shortage(2, tmp_path)
