"""The actors and their messages."""

import odeon
from pydantic import BaseModel, Field


class Add(BaseModel, odeon.Message[int]):
    """Adds to the count, and returns the new count."""

    by: int = Field(default=1, gt=0, le=1_000_000)


class Count(BaseModel, odeon.Message[int], idempotent=True):
    """Returns the count."""


class Counter(odeon.Actor, name="{{name}}.counter", durable=True):
    """Each key has one counter in the cluster. A change is saved before its reply is sent."""

    count: int = 0

    def add(self, add: Add) -> int:
        self.count += add.by
        return self.count

    @odeon.reads
    def get(self, _: Count) -> int:
        return self.count
