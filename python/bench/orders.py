"""The models of `beside_ray.py`. Ray would pickle the classes with every call if that script defined them itself."""

from datetime import datetime

from pydantic import BaseModel, Field


class Line(BaseModel):
    item: str
    quantity: int = Field(default=1, gt=0)
    price: float


class Order(BaseModel):
    id: int
    customer: str
    placed: datetime
    lines: list[Line]
    note: str | None = None
