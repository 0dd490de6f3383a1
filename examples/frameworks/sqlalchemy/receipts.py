import os

from sqlalchemy import create_engine, update
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

import pinfold


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "receipt_orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    has_receipt: Mapped[bool] = mapped_column(default=False)


# [readme declare
engine = create_engine(os.environ["DATABASE_URL"])
app = pinfold.App("/receipts")
outbox = app.outbox(engine)  # or a function that opens a DB-API connection
# readme]


@app.task
def send_receipt(order_id: int) -> None:
    with Session(engine) as session, session.begin():
        session.execute(update(Order).where(Order.id == order_id).values(has_receipt=True))


# [readme submit
def place_order(session: Session) -> None:
    with session.begin():
        session.add(order := Order())
        session.flush()  # assigns order.id
        send_receipt.submit_in(session, order.id)
        # readme]
