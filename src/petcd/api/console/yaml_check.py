"""Serves the console's CheckYaml method, on a member and in `petcd console`."""

import asyncio
import sys
from importlib import import_module
from typing import Final

from petcd.api.tasks import Promise
from petcd.base.task_start import run_for
from petcd.wire.console import CheckYamlRequest, CheckYamlResponse

_SYNTAX_MODULE: Final = "petcd.api.console.yaml_syntax"


async def check_yaml(call: object, request: CheckYamlRequest) -> CheckYamlResponse:
    """Respond with the first error of a YAML text. Other requests are served in the meantime."""
    if _SYNTAX_MODULE not in sys.modules:
        # PyYAML takes long to import, so it delays neither a member's start nor its event loop.
        imported = Promise[None]()
        importing = asyncio.get_running_loop().run_in_executor(None, import_module, _SYNTAX_MODULE)
        importing.add_done_callback(lambda _: imported.resolve())
        await imported
    from petcd.api.console.yaml_syntax import first_error  # optional part

    checked = Promise[CheckYamlResponse]()
    run_for(call, first_error(request.value), Promise.resolve, checked, name="console")
    return await checked
