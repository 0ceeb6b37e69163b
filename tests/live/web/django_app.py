"""A Django site with the settings of its deployment checklist. Its sessions are in the memory of one instance."""

import hashlib
import os
import uuid

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.middleware.csrf import get_token
from django.urls import path

INSTANCE = uuid.uuid4().hex

settings.configure(
    SECRET_KEY="only for this test",
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["django.test"],
    SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
    SECURE_SSL_REDIRECT=True,
    SESSION_COOKIE_SECURE=True,
    CSRF_COOKIE_SECURE=True,
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "django.middleware.http.ConditionalGetMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
    ],
)


def form(request: HttpRequest) -> HttpResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    files = [hashlib.sha256(it.read()).hexdigest() for it in request.FILES.values()]
    own = {"instance": INSTANCE, "version": os.environ["VERSION"], "url": request.build_absolute_uri()}
    return JsonResponse(own | {"visits": request.session["visits"], "token": get_token(request), "files": files})


urlpatterns = [path("form/", form), path("page/", lambda _: HttpResponse("text " * 1000))]
application = get_wsgi_application()
