from django.db import models


class Order(models.Model):
    is_paid: "models.BooleanField[bool, bool]" = models.BooleanField(default=False)
    is_shipped: "models.BooleanField[bool, bool]" = models.BooleanField(default=False)
    objects: "models.Manager[Order]"
