"""Compiles petcd with mypyc. `hot_modules` lists the modules; `extensions` and `build` compile
them."""
