"""`petcd config render`: the command-line interface of the `petcd.tools.config_render` package."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import partial

from petcd.base.go_text.units import SECOND
from petcd.cli.ctl.environment import variable_of
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_CONNECTION, ERROR, INTERRUPTED, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, DURATION, STRING, UINT, Flag
from petcd.cli.keys.connection import open_keys
from petcd.client.errors import ClientError
from petcd.tools.config_render.confdir import Confdir
from petcd.tools.config_render.readers import (
    Outage,
    OutageTooLong,
    Reader,
    ReadFailed,
    Unreachable,
    V2Reader,
    V3Reader,
    WatchCanceled,
)
from petcd.tools.config_render.renderer import Renderer, keep_updated
from petcd.tools.config_render.resources import BadResource, Resource, resources
from petcd.tools.config_render.settings import flag_values
from petcd.tools.keys.cluster import LATER_TIMEOUT_S

CONFDIR = "/etc/confd"
CONFIG_FILE = "confd.toml"


def run(session: Session) -> None:
    flags, report = session.flags, session.console.error_line
    if session.args:
        raise CommandError(BAD_ARGUMENTS, "render takes no arguments; use --confdir DIR")
    if flags.integer("api") not in (2, 3):
        raise CommandError(BAD_ARGUMENTS, f"--api must be 2 or 3, not {flags.integer('api')}")
    try:
        load = _configure(session)
        confdir = Confdir(flags.string("confdir"))
        wanted = load()
    except BadResource as error:
        raise CommandError(BAD_ARGUMENTS, str(error)) from None
    outage = Outage(flags.seconds("lost-after"), report)
    renderer = Renderer(session.console, wanted, noop=flags.boolean("noop"))
    if flags.boolean("onetime") or flags.boolean("noop"):
        with _exit_codes(), _open_reader(session, wanted) as reader:
            if failed := renderer.update(reader.read(), reader.revisions):
                raise CommandError(ERROR, f"{failed} of the files could not be updated")
        return
    follow = partial(
        keep_updated,
        interval_s=flags.seconds("interval"),
        debounce_s=flags.seconds("debounce"),
        is_outdated=confdir.has_changed,
    )
    with _exit_codes(), suppress(KeyboardInterrupt):  # Ctrl-C or SIGTERM is the normal way to stop
        while True:
            with _open_reader(session, wanted) as reader:
                follow(reader, renderer, outage)
            try:
                wanted = _checked(session, load())
            except (BadResource, ReadFailed) as error:
                report(f"Error: {error}; keeping the previous resources")
            renderer.use(wanted)


def _checked(session: Session, wanted: list[Resource]) -> list[Resource]:
    """Raise ReadFailed if the user may not read the keys, which would end the command."""
    with suppress(Unreachable), _open_reader(session, wanted) as reader:
        reader.read()
    return wanted


def _configure(session: Session) -> Callable[[], list[Resource]]:
    """Read confd.toml, and return a function that reads the resources in conf.d.

    Settings in confd.toml apply only to flags that neither the command line nor an `ETCDCTL_*`
    variable has set. Raises BadResource.
    """
    flags = session.flags

    def warn(text: str) -> None:
        session.console.error_line(f"Warning: {text}")

    def is_set(name: str) -> bool:
        is_global = any(flag.name == name for flag in session.inherited)
        return name in flags.given or (is_global and bool(session.env.get(variable_of(name))))

    path = _config_file(session, warn)
    values = flag_values(path, is_set=is_set, warn=warn) if path else {}
    for name, value in values.items():
        try:
            flags.set(flags.flags[name], value)
        except ValueError as error:
            raise BadResource(f"{path}: invalid value for --{name}: {error}") from None

    def load() -> list[Resource]:
        confdir, prefix = flags.string("confdir"), flags.string("prefix")
        found = resources(confdir, prefix, warn, joins="prefix" in values)
        if flags.boolean("sync-only"):
            return [replace(each, check_cmd="", reload_cmd="") for each in found]
        return found

    return load


def _config_file(session: Session, warn: Callable[[str], None]) -> str:
    """Return the path of confd.toml, or "" if there is none to read."""
    if "config-file" in session.flags.given:
        return session.flags.string("config-file")
    path = os.path.join(session.flags.string("confdir"), CONFIG_FILE)
    if os.path.lexists(path):
        return path
    default = os.path.join(CONFDIR, CONFIG_FILE)
    if os.path.exists(default):  # confd would read this file regardless of its -confdir flag
        warn(f"ignoring {default}: it is outside --confdir; pass --config-file to read it")
    return ""


@contextmanager
def _exit_codes() -> Iterator[None]:
    """Convert errors from reading keys to a CommandError with the matching exit code."""
    try:
        yield
    except (Unreachable, OutageTooLong) as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    except ReadFailed as error:
        raise CommandError(ERROR, str(error)) from None
    except WatchCanceled as error:
        raise CommandError(INTERRUPTED, f"the server canceled the watch: {error}") from None


@contextmanager
def _open_reader(session: Session, wanted: Sequence[Resource]) -> Iterator[Reader]:
    """Connect to the API that `--api` selects. Raises CommandError."""
    timeout_s, keys = session.timeout_s, [key for resource in wanted for key in resource.keys]
    if session.flags.integer("api") == 2:
        with open_keys(session) as api:
            yield V2Reader(api, timeout_s, [spellings[0] for spellings in keys])
        return
    page_timeout_s = timeout_s if "command-timeout" in session.flags.given else LATER_TIMEOUT_S
    try:
        # The second argument is the logger name. Passing "" turns off the logging of failed
        # requests. `V3Reader` expects some of its requests to be denied, so those failures are not
        # worth logging.
        channel = session.open_channel(session.endpoint_texts, "")
    except ClientError as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    with closing(channel):
        yield V3Reader(
            channel,
            keys,
            timeout_s=timeout_s,
            page_timeout_s=page_timeout_s,
            on_empty=partial(_check_v2_is_empty, session, keys),
        )


def _check_v2_is_empty(session: Session, keys: Sequence[Sequence[str]]) -> None:
    """Raise ReadFailed if `backend = "etcd"` may still mean the v2 API, as in confd 0.16."""
    if session.flags.integer("api") != 0:
        return
    found = {}
    with open_keys(session) as api, suppress(ReadFailed, Unreachable):  # Most servers lack v2.
        found = V2Reader(api, session.timeout_s, [spellings[0] for spellings in keys]).read()
    if found:
        raise ReadFailed(
            'backend = "etcd" selects the v3 API, but only the v2 API has the keys; '
            "pass --api 2, or --api 3 to render the files without those keys"
        )


RENDER = Command(
    "render",
    run,
    """
Generates configuration files from keys and templates, and reloads the applications that use
them whenever the keys change.  Reads the same files as confd: confd.toml, conf.d/*.toml and
templates/ in --confdir.  Flags and ETCDCTL_* variables override confd.toml.

To generate the systemd files of cluster members, use `petcd render`.""",
    (
        ("% config render --noop", "print a diff of the pending changes"),
        ("% config render --onetime", "write the files once; exit with 1 on failure"),
        ("% config render", "keep the files up to date until interrupted"),
    ),
    (
        Flag("api", UINT, 3, "etcd API version to read keys from: 2 or 3", guard=None),
        Flag(
            "confdir", STRING, CONFDIR, "directory that contains conf.d and templates", guard=None
        ),
        Flag(
            "config-file",
            STRING,
            "",
            "confd.toml to read (default: in --confdir); '' for none",
            guard=None,
        ),
        Flag(
            "debounce",
            DURATION,
            SECOND // 5,
            "time to wait for more changes before rendering",
            guard=None,
        ),
        Flag(
            "interval",
            DURATION,
            0,
            "poll the keys at this interval instead of watching them",
            guard=None,
        ),
        Flag(
            "lost-after",
            DURATION,
            0,
            "exit if no member responds for this long; 0 for never",
            guard=None,
        ),
        Flag(
            "noop", BOOL, False, "print a diff of the pending changes and write nothing", guard=None
        ),
        Flag("onetime", BOOL, False, "write the files once and exit", guard=None),
        Flag(
            "prefix",
            STRING,
            "",
            "prefix for all keys; overrides the prefix of each resource",
            guard=None,
        ),
        Flag(
            "sync-only",
            BOOL,
            False,
            "write the files without running check_cmd or reload_cmd",
            guard=None,
        ),
    ),
)
