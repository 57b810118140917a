"""The settings that asked for protection up to etcd 3.3, and that later releases ignore.

With `ca-file` or `peer-ca-file`, a TLS port required client certificates. etcd 2.0 to 3.3 have no
other such setting that petcd lacks.
"""

from petcd.server.config.flag import Flag
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import HarmlessNote, Settings
from petcd.server.config.flag_values import is_secure

_REPLACEMENTS = {
    **dict.fromkeys(("ca-file", "client-transport-security-ca-file"), "trusted-ca-file"),
    "client-ca-file": "trusted-ca-file",  # never etcd's name, but the counterpart of the next one
    **dict.fromkeys(("peer-ca-file", "peer-transport-security-ca-file"), "peer-trusted-ca-file"),
}


def replacement_of(name: str) -> Flag | None:
    """Return the flag that replaces a flag, variable or key path of etcd 3.3, or else None.

    A similar name does not count, because scripts have their own variables, such as ETCD_CA_PATH.
    """
    return FLAGS.get(_REPLACEMENTS.get(name.lower().replace("_", "-").strip("-"), ""))


def note_removed(settings: Settings, flag: Flag, source: str, advised: str) -> list[str]:
    """Record a mistake if a port lacks the protection of `source`, or else return a warning.

    `flag` replaces the removed setting, and `advised` is its name in the same kind of source.
    """
    text = f"{source} has no effect in etcd 3.4 and later; use {advised}"
    side = "peer" if flag.name.startswith("peer-") else "client"
    urls = settings.value(f"listen-{side}-urls")
    if settings.has_value(flag.name) or not any(map(is_secure, urls)):
        return [HarmlessNote(text)]
    text += f" to require {side} certificates"
    settings.note_mistake(flag, text, etcd_differs=True, is_unset=True)
    return []
