[% import "shared/openstack.j2" as openstack with context %]
# The web root, /horizon/, is set in the image.
import pymysql

pymysql.install_as_MySQLdb()

DEBUG = False
ALLOWED_HOSTS = ["*"]  # who comes here has been let in by haproxy
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
SECRET_KEY = "[[ secret("secret_key") ]]"
OPENSTACK_KEYSTONE_URL = "[[ openstack.internal() ]]/keystone/v3"
OPENSTACK_ENDPOINT_TYPE = "internalURL"
OPENSTACK_KEYSTONE_MULTIDOMAIN_SUPPORT = "[[ parameter("ask_domain") ]]" == "true"
[% if release.policies == "secure-rbac" %]
OPENSTACK_KEYSTONE_MFA_TOTP_ENABLED = True
AUTHENTICATION_PLUGINS = [
    "openstack_auth.plugin.totp.TotpPlugin",
    "openstack_auth.plugin.password.PasswordPlugin",
    "openstack_auth.plugin.token.TokenPlugin",
]
[% endif %]

# Instances share sessions through the database. A network cache is unsafe, because Horizon would
# execute code planted in it.
SESSION_ENGINE = "django.contrib.sessions.backends.db"
SESSION_COOKIE_PATH = CSRF_COOKIE_PATH = "/horizon/"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.mysql",
        "HOST": "[[ openstack.database_host() ]]",
        "PORT": "3306",
        "NAME": "horizon",
        "USER": "horizon",
        "PASSWORD": "[[ secret("database_password") ]]",
        "OPTIONS": {"ssl": {"ca": "[[ openstack.ca_file ]]"}},
    }
}

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"line": {"format": "%(asctime)s %(levelname)s %(name)s %(message)s"}},
    "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "line"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
