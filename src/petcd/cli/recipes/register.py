"""`petcd register`: keeps other processes' services registered while their health checks pass."""

import json
import math
import re
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from typing import Any, Final, NamedTuple

import yaml

from petcd.base.go_text.units import SECOND
from petcd.base.saved_text import decode
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.waiting import Wakeup
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import DURATION, STRING, Flag
from petcd.cli.recipes.cluster import open_client, seconds
from petcd.client.blocking.recipes.registry import CHECK_S, Registration, check_metadata
from petcd.client.errors import Aborted
from petcd.tools.health_checks import CHECKS, Check

FIELDS = {"name", "address", "metadata", *CHECKS}
POLL_S = 0.5
"""How often the states of the registrations are read, which makes no request."""


class ServiceSpec(NamedTuple):
    """A service to register."""

    name: str
    address: str
    metadata: dict[str, Any]
    check: Check | None


def parse_service(fields: object) -> ServiceSpec:
    """Validate the fields of one service, from flags or from a file. Raises ValueError."""
    if not isinstance(fields, Mapping):
        raise ValueError("a service must be a mapping with a name and an address")
    for field in fields:
        if field not in FIELDS:
            raise ValueError(f"unknown field {field!r}; the fields are {', '.join(sorted(FIELDS))}")
    for field in ("name", "address", *CHECKS):
        text = fields.get(field, "" if field in CHECKS else None)
        if not isinstance(text, str) or (not text and field not in CHECKS):
            raise ValueError(f"{field} is missing, empty or not a string; put numbers in quotes")
    metadata = fields.get("metadata") or {}
    if not isinstance(metadata, dict):
        raise ValueError('metadata must be an object such as {"weight": 3}')
    if isinstance(metadata.get("weight"), str):
        metadata = {**metadata, "weight": _number(metadata["weight"])}
    try:
        check_metadata(metadata)
    except (ValueError, TypeError) as error:
        raise ValueError(f"metadata cannot be stored as JSON: {error}") from None
    checks = [make(fields[kind]) for kind, make in CHECKS.items() if fields.get(kind)]
    if len(checks) > 1:
        raise ValueError("a service can have only one check: http, tcp or command")
    return ServiceSpec(fields["name"], fields["address"], metadata, checks[0] if checks else None)


def _number(text: str) -> float | str:
    """Convert text such as "3" or "0.5" to a number. Return any other text unchanged."""
    with suppress(ValueError):
        if math.isfinite(number := float(text)):
            return int(number) if number.is_integer() else number
    return text


def weight_problem(metadata: Mapping[str, Any]) -> str:
    """Return a warning if a service's metadata has an invalid `weight` or a misspelled key such as
    `Weight`, because load balancers and SRV records cannot use such a weight. Otherwise return "".
    """
    if "weight" not in metadata:
        other = next((key for key in metadata if str(key).strip().lower() == "weight"), None)
        return f"{other!r} in the metadata has no effect; write 'weight'" if other else ""
    weight = metadata["weight"]
    if type(weight) in (int, float) and weight >= 0:
        return ""
    shown = json.dumps(weight, ensure_ascii=False)
    return f"weight {shown} is not valid for load balancing; write a number such as 3 or 0.5"


def services_of(session: Session) -> list[ServiceSpec]:
    """Return the services that the command line or `--file` describes. Raises CommandError."""
    flags, args = session.flags, session.args
    path = flags.string("file")
    if path and (args or {"metadata", *CHECKS} & flags.given):
        raise CommandError(
            BAD_ARGUMENTS, "--file cannot be combined with arguments, --metadata or checks"
        )
    if not path and len(args) != 2:
        raise CommandError(BAD_ARGUMENTS, "register takes a name and an address, or --file")
    where = ""
    try:
        if not path:
            own = {kind: flags.string(kind) for kind in CHECKS}
            metadata = json.loads(flags.string("metadata") or "{}", object_pairs_hook=_unique)
            return [
                parse_service({"name": args[0], "address": args[1], "metadata": metadata, **own})
            ]
        where = f"{path}: "
        found = []
        for number, fields in enumerate(read_services(path), 1):
            where = f"{path}: service {number}: "
            found.append(parse_service(fields))
            if found[-1][:2] in [one[:2] for one in found[:-1]]:
                raise ValueError("an earlier service has the same name and address")
        return found
    except OSError as error:
        raise CommandError(BAD_ARGUMENTS, f"{path}: {error.strerror}") from None
    except (ValueError, TypeError, RecursionError, yaml.YAMLError) as error:
        text = " ".join(str(error).split())
        raise CommandError(BAD_ARGUMENTS, f"{where}{text}") from None


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise ValueError(f"metadata sets {key!r} twice")
        found[key] = value
    return found


def reporting(service: ServiceSpec, report: Callable[[str], None]) -> Check | None:
    """Wrap the service's health check so that each change of its result is reported."""
    check, last = service.check, [True]
    if check is None:
        return None

    def checked() -> bool:
        reason = "its health check failed"
        try:
            is_healthy = check()
        except Exception as error:  # any failure means that the service is unhealthy
            is_healthy, reason = False, str(error) or type(error).__name__
        if is_healthy != last[0]:
            state = "is healthy again" if is_healthy else f"is deregistered: {reason}"
            report(f"{service.name} at {service.address} {state}")
        last[0] = is_healthy
        return is_healthy

    return checked


def run(session: Session) -> None:
    services, ttl = services_of(session), seconds(session, "ttl")
    if (every := session.flags.seconds("every")) < 1:
        raise CommandError(BAD_ARGUMENTS, "--every must be at least 1s")
    prefix, report = session.flags.string("prefix"), session.console.error_line
    for one in services:
        if problem := weight_problem(one.metadata):
            report(f"Warning: {one.name} at {one.address}: {problem}")
    # `open_client` tests the connection by reading the prefix that it is given. Pass only the first
    # service's prefix, because the user may lack permission to read all of `prefix`.
    with open_client(session, f"{prefix}{services[0].name}/") as client, ExitStack() as registered:
        registry = client.registry(prefix)
        # `Wakeup` makes a signal set a flag instead of raising an exception. A signal therefore
        # cannot interrupt a registration halfway, and every registered service is deregistered on
        # exit.
        wakeup = Wakeup()
        registrations = []
        for one in services:
            if wakeup.is_interrupted:
                break
            registration = registry.register(
                one.name,
                one.address,
                ttl=ttl,
                metadata=one.metadata,
                check=reporting(one, report),
                every=CHECK_S if one.check is None else every,
            )
            registrations.append(registered.enter_context(registration))
        _report_errors(registrations, wakeup, report)


def _report_errors(
    registrations: list[Registration], wakeup: Wakeup, report: Callable[[str], None]
) -> None:
    """Report each new kind of cluster error and each recovery, until a signal arrives."""
    reported: dict[Registration, set[type]] = {each: set() for each in registrations}
    while not wakeup.is_interrupted:
        for each, kinds in reported.items():
            what, error = f"{each.service.name} at {each.service.address}", each.error
            if error is None:
                if kinds and each.is_registered:
                    report(f"{what} is registered again")
                    kinds.clear()
            elif type(error) not in (*kinds, Aborted):  # `reporting` covers the health check.
                report(f"{what} may not be registered, retrying: {error}")
                kinds.add(type(error))
        wakeup.wait(POLL_S)


REGISTER = Command(
    "register <name> <address> | --file <services.yaml>",
    run,
    """
Registers services until Ctrl-C or SIGTERM, then deregisters them.  Applications discover them
through the Python client's registry, and Go gRPC clients through the target services/<name>.

With a health check (--http, --tcp or --command), a service is registered only while the check
passes.  A check times out after 3 seconds, which kills a command and its child processes.  If this
process is killed, its services expire after --ttl.

--file takes a list of services with the fields name, address, metadata, http, tcp and command:

    - {name: web, address: "10.0.0.7:80", http: "http://10.0.0.7/health", metadata: {weight: 3}}
    - {name: db, address: "10.0.0.7:5432", tcp: "10.0.0.7:5432"}""",
    (
        ("% register web 10.0.0.7:80 --http http://10.0.0.7/health", "with an HTTP health check"),
        ("% register --file services.yaml", "register all services in a file"),
    ),
    (
        Flag(
            "http",
            STRING,
            "",
            "health check: URL that must return a status from 200 to 399",
            guard=None,
        ),
        Flag("tcp", STRING, "", "health check: HOST:PORT that must accept connections", guard=None),
        Flag(
            "command",
            STRING,
            "",
            "health check: command that must exit with 0 (no shell)",
            guard=None,
        ),
        Flag("every", DURATION, 5 * SECOND, "interval between health checks", guard=None),
        Flag(
            "ttl",
            DURATION,
            10 * SECOND,
            "lease TTL: services expire this long after a crash",
            guard=None,
        ),
        Flag(
            "metadata",
            STRING,
            "",
            'JSON metadata of the service, such as {"weight": 3}',
            guard=None,
        ),
        Flag(
            "file",
            STRING,
            "",
            "YAML file that lists services, instead of the arguments",
            guard=None,
        ),
        Flag("prefix", STRING, "services/", "key prefix to register services under", guard=None),
    ),
)


# -- the service file ------------------------------------------------------------------------------
# Parses the YAML file of `petcd register --file`.
#
# Metadata is stored as JSON, so values that only YAML 1.1 treats as numbers or dates stay strings:
# `010` is not 8, `12:30` is not 750, and `2024-01-31` is not a date. A duplicate field is an error.

_NOT_DECIMAL: Final = re.compile(r"[-+]?0[0-9_]+|.*:.*")


class _Loader(yaml.SafeLoader):
    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        kind = node.tag.removeprefix("tag:yaml.org,2002:")
        if isinstance(node, yaml.ScalarNode) and (
            kind == "timestamp" or (kind in ("int", "float") and _NOT_DECIMAL.fullmatch(node.value))
        ):
            return node.value
        if isinstance(node, yaml.MappingNode) and node not in self.constructed_objects:
            _check_unique(node)
        return super().construct_object(node, deep)


def _check_unique(node: yaml.MappingNode) -> None:
    seen = set()
    for key, _ in node.value:
        if isinstance(key, yaml.ScalarNode) and key.value != "<<":
            if key.value in seen:
                raise ValueError(
                    f"line {key.start_mark.line + 1}: {key.value} is set twice; "
                    "start each service with a dash"
                )
            seen.add(key.value)


def read_services(path: str) -> list[object]:
    """Return the file's list of services, unvalidated. Raises OSError, ValueError, YAMLError."""
    with open(path, "rb") as file:
        text = decode(file.read())
    try:
        listed = yaml.load(text, _Loader)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        where = f" at line {mark.line + 1}, column {mark.column + 1}" if mark else ""
        raise ValueError(f"invalid YAML{where}: {error.problem}") from None
    if not isinstance(listed, list) or not listed:
        raise ValueError("expected a list of services")
    return listed
