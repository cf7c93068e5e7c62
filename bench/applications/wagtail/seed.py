"""Creates the tables, the static files and an administrator."""

import django
from django.contrib.auth import get_user_model
from django.core.management import call_command

django.setup()
call_command("migrate", verbosity=0)
call_command("collectstatic", interactive=False, verbosity=0)
if not (users := get_user_model().objects).exists():
    users.create_superuser("admin", "admin@example.com", "admin-password")
