"""The changes of bystanders. Each returns without waiting if `is_detached`, because the application may be failing."""

from random import Random

from .application import ADMINISTRATOR, BYSTANDERS, STATELESS_HOSTS, Application


def update(application: Application, person: str, rng: Random, *, is_detached: bool) -> None:
    target, greeting = rng.choice([name for name in application.services if name != "db"]), f"hello-{rng.randrange(1000)}"
    application.services[target]["environment"]["GREETING"] = greeting
    if is_detached:
        application.run(person, "service", "update", application.id(target), f"--env=GREETING={greeting}", "--detach", check=False)
    else:
        application.release(person, timeout=300)


def scale(application: Application, person: str, rng: Random, *, is_detached: bool) -> None:
    flags = ["--detach"] if is_detached else []
    application.run(person, "service", "scale", application.id("mailer"), str(rng.choice([0, 2])), *flags, check=not is_detached)


def stop_mailer(application: Application, person: str, _: Random, *, is_detached: bool) -> None:
    application.compose(person, "stop", "mailer", check=not is_detached)


def inspect(application: Application, person: str, rng: Random, *, is_detached: bool) -> None:
    application.run(person, "service", "exec", application.id("web"), "ls", rng.choice(["/", "/data"]), check=not is_detached)


def store_secret(application: Application, person: str, rng: Random, *, is_detached: bool) -> None:
    application.run(person, "secret", "set", f"{application.namespace}/unused", input=str(rng.random()), check=not is_detached)


def run_job(application: Application, person: str, _: Random, *, is_detached: bool) -> None:
    flags = ["--image=plain", "--cpus=0.1", "--mem=32", "--constraint=hostname:IS:host1", *(["--detach"] if is_detached else [])]
    application.run(person, "job", "run", f"{application.namespace}.count", *flags, "--", "true", check=not is_detached)


def drain(application: Application, _: str, rng: Random, *, is_detached: bool) -> None:
    host = rng.choice(STATELESS_HOSTS)
    application.run(ADMINISTRATOR, "node", "drain", host, *([] if is_detached else ["--wait"]))
    application.run(ADMINISTRATOR, "agent", "reactivate", host)


def change(application: Application, rng: Random, *, is_alone: bool, is_detached: bool) -> str:
    """Makes one change, and returns its name. A drain would affect the other applications."""
    chosen = rng.choice([update, update, update, scale, stop_mailer, inspect, store_secret, run_job, drain])
    chosen = update if chosen is drain and not is_alone else chosen
    chosen(application, rng.choice(BYSTANDERS), rng, is_detached=is_detached)
    return chosen.__name__
