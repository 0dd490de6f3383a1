# shop/tasks.py
from django.db import transaction
from django.tasks import task

from shop.models import Order


@task
def charge(order_id: int) -> int:
    return Order.objects.filter(pk=order_id).update(is_paid=True)


@transaction.atomic
def place_order() -> str:
    order = Order.objects.create()
    return charge.enqueue(order.pk).id  # stored when the transaction commits
