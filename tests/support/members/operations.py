"""Starts a member's operations, as its request handlers do."""


def start(engine, operation, outcomes=None):
    """Run a coroutine on `engine`. Return `outcomes` or a new list, which receives the outcome."""
    outcomes = [] if outcomes is None else outcomes
    engine.tasks.serve(operation, list.append, outcomes)
    return outcomes


def change(engine, method, *arguments, outcomes=None):
    """Start `add`, `remove`, `update`, `promote`, `move_leader`, `request_leader` or `join`."""
    host = engine.runtime
    if method == "promote":
        operation = host.promotions.promote(*arguments, b"")
    elif method in ("move_leader", "request_leader"):
        operation = host.succession.move_leader(*arguments, may_forward=method == "request_leader")
    elif method == "join":
        operation = host.admission.join(*arguments)
    else:
        operation = getattr(host.conf_changes, method)(*arguments)
    return start(engine, operation, outcomes)
