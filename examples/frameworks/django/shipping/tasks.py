# shipping/tasks.py
from django.db import transaction
from jobs import app
from shop.models import Order

from pinfold.django import submit_on_commit


@app.task(max_attempts=5)
def ship(order_id: int) -> None:
    Order.objects.filter(pk=order_id).update(is_shipped=True)


@transaction.atomic
def place_order() -> None:
    submit_on_commit(ship, Order.objects.create().pk)
