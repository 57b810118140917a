"""Prints responses of the keys API in the `simple`, `extended` or `json` format."""

from petcd.cli.ctl.console import Console, encoded
from petcd.client.v2.keys import Event


def show_event(console: Console, event: Event, output: str) -> None:
    """Print one response in the format that `output` names.

    If the format is unknown, print an error to stderr instead, without failing the command.
    """
    previous = b"" if event.previous is None else encoded(event.previous.value)
    if output == "simple":
        if event.action == "delete":
            console.line("PrevNode.Value:", previous)
        else:
            console.line(encoded(event.node.value))
    elif output == "extended":
        console.line("Key:", event.node.key)
        console.line("Created-Index:", event.node.created_index)
        console.line("Modified-Index:", event.node.modified_index)
        if event.previous is not None:
            console.line("PrevNode.Value:", previous)
        console.line("TTL:", event.node.ttl_s)
        console.line("Index:", event.index)
        if event.action != "delete":
            console.line()
            console.line(encoded(event.node.value))
    elif output == "json":
        console.line(encoded(event.json()))
    else:
        console.error_line(f"Unsupported output format: {output}")
