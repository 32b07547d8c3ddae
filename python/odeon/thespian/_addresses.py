"""The text of an actor's address.

It is usually `(O|web1:ADDRESS)`, with the machine's name and the Odeon address of an inbox. An actor with a name in the
whole convention also has an alias, `(O|RECIPE:odeon:name/NAME)`. The recipe lets any system create the actor again. It
is not stored in the name directory, because remote clients can write there, and must not choose the code that runs.
"""

import base64
import hashlib
import pickle

from ._classes import ClassName
from ._protocol import Create

_NAMED = "odeon:name/"
_KEY_BYTES_MAX = 300


def odeon_address(address: str) -> str:
    return address.partition(":")[2][:-1]


def is_alias(address: str) -> bool:
    return odeon_address(address).startswith(_NAMED)


def target_of(address: str) -> str:
    """Returns the global name or the address that the command line accepts."""
    return odeon_address(address).removeprefix(_NAMED)


def alias_of(scope: str, create: Create) -> str:
    recipe = (create.cls.module, create.cls.name, create.requirements, create.global_name, create.digest)
    return (
        f"(O|{base64.urlsafe_b64encode(pickle.dumps(recipe, 4)).decode()}:{_NAMED}{scope}/{_key(create.global_name)})"
    )


def recipe_of(alias: str) -> Create:
    module, name, *rest = pickle.loads(base64.urlsafe_b64decode(alias.partition(":")[0].removeprefix("(O|")))
    return Create(ClassName(module, name), *rest)


def _key(name: object) -> str:
    """A `globalName` can be any hashable object, but the name directory takes only short strings."""
    if isinstance(name, str) and name.isprintable() and len(name.encode()) <= _KEY_BYTES_MAX and name[0] != "~":
        return str.__str__(name)
    has_own_repr = type(name).__repr__ is not object.__repr__
    return "~" + hashlib.sha256(ascii(name).encode() if has_own_repr else pickle.dumps(name, 4)).hexdigest()
