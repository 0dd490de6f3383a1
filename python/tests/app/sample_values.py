"""Models and values that several tests of the JSON form use."""

from datetime import datetime
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
from generated_values import BERLIN

MORNING = datetime(2027, 3, 27, 9, tzinfo=BERLIN)
EVENING = MORNING.astimezone(ZoneInfo("Asia/Tokyo"))
ID, PRICE = UUID(int=1), Decimal("9.90")


class Event(pydantic.BaseModel):
    details: dict[str, Any]


class Visit(pydantic.BaseModel):
    at: datetime
