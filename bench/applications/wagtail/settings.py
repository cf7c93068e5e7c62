"""The production settings of the site that `wagtail start` generates, with PostgreSQL and a mail server."""

from mysite.settings.production import *  # noqa: F403

SECRET_KEY, ALLOWED_HOSTS, WAGTAILADMIN_BASE_URL = "only-for-this-test", ["localhost"], "http://localhost"
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "HOST": "postgres", "NAME": "cms", "USER": "cms", "PASSWORD": "cms-password"}
}
INSTALLED_APPS = [*INSTALLED_APPS, "django.contrib.postgres"]  # noqa: F405
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]  # the default hasher takes 0.3 s in each trial
EMAIL_HOST, EMAIL_PORT, MEDIA_ROOT = "mail", 1025, "/uploads"
WAGTAIL_ENABLE_UPDATE_CHECK, WAGTAIL_GRAVATAR_PROVIDER_URL = False, None
LOGGING = {"version": 1, "handlers": {"out": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["out"], "level": "WARNING"}}
