"""The example of the outbox guide."""

from typing import Any

import receipts
from sqlalchemy import select
from sqlalchemy.orm import Session


def test_order_gets_its_receipt(work: Any, until: Any) -> None:
    receipts.Base.metadata.create_all(receipts.engine)
    receipts.outbox.create_table()
    with work("receipts:app"), Session(receipts.engine) as session:
        receipts.place_order(session)
        until(lambda: session.scalar(select(receipts.Order.has_receipt)))
    receipts.engine.dispose()
    receipts.app.close()
