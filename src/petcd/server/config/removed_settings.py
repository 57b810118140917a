"""The settings that asked for protection up to etcd 3.3, and that later releases ignore.

With `ca-file` or `peer-ca-file`, a TLS port required client certificates. etcd 2.0 to 3.3 have no
other such setting that petcd lacks.
"""

from petcd.base.near_names import nearest
from petcd.server.config.flag import Flag
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import Settings
from petcd.server.config.flag_values import is_secure

_REPLACEMENTS = {
    **dict.fromkeys(
        ("ca-file", "client-ca-file", "client-transport-security-ca-file"), "trusted-ca-file"
    ),
    **dict.fromkeys(("peer-ca-file", "peer-transport-security-ca-file"), "peer-trusted-ca-file"),
}


def replacement_of(name: str) -> Flag | None:
    """Return the flag that replaces a flag, variable or key path of etcd 3.3, or else None."""
    found = nearest(name, [*FLAGS, *_REPLACEMENTS]) if "ca" in name.lower() else ""
    is_removed = found in _REPLACEMENTS and "trust" not in name.lower()
    return FLAGS[_REPLACEMENTS[found]] if is_removed else None


def note_removed(settings: Settings, flag: Flag, source: str, advised: str) -> list[str]:
    """Record a mistake if a port lacks the protection of `source`, or else return a warning.

    `flag` replaces the removed setting, and `advised` is its name in the same kind of source.
    """
    text = f"{source} was removed in etcd 3.4, and has no effect; use {advised}"
    side = "peer" if flag.name.startswith("peer-") else "client"
    urls = settings.value(f"listen-{side}-urls")
    if settings.has_value(flag.name) or not any(map(is_secure, urls)):
        return [text]
    text += f" to require {side} certificates"
    settings.note_mistake(flag, text, etcd_differs=True, is_unset=True)
    return []
