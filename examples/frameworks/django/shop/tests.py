# shop/tests.py
from django.test import TestCase

import pinfold.django
import pinfold.testing
from shop.models import Order
from shop.tasks import place_order


class OrderTests(TestCase):
    def test_order_is_charged(self) -> None:
        with pinfold.testing.eager(pinfold.django.app), self.captureOnCommitCallbacks(execute=True):
            place_order()
        assert Order.objects.latest("pk").is_paid
