# jobs.py
import pinfold
import pinfold.django

app = pinfold.App("/shipping")
pinfold.django.setup(app)
