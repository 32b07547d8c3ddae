"""`tagged_rows.py set|list`: an actor whose only row has its tags in that kind of collection."""

import sys
from dataclasses import dataclass

import odeon

COLLECTION = {"set": set, "list": list}[sys.argv[1]]


@dataclass
class Row:
    tags: COLLECTION[str]


class Tag(odeon.Message[int], name="notes.Tag"):
    tags: list[str]


class Note(odeon.Actor, name="notes.note", durable=True):
    rows: odeon.Table[int, Row] = odeon.Table()

    async def tag(self, tag: Tag):
        row = await self.rows.get(0)
        tags = COLLECTION([*(row.tags if row else []), *tag.tags])
        self.rows.insert(0, Row(tags))
        return len(tags)


odeon.run(Note, processes=1)
