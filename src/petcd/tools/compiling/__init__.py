"""Compiles petcd with mypyc. `hot_modules` lists the modules; `extensions` and `build` compile
them, both for `petcd compile` and for `backend`, which pip and uv call."""
