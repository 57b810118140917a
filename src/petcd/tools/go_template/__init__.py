"""An implementation of Go's `text/template` language, for confd templates.

```
source -> lexer (tokens) -> parser (nodes) -> execution (text)
                                                 |-> operations  truth, comparison, index, len
                                                 |-> printing    `%v` and printf
```

Template values are Python's str, bool, int, float, list, dict and None, plus `values.Record` for
Go's structs and other named types. The package does no I/O. Template functions that read files, the
clock or the network must be supplied by the caller.

Not supported: Go's built-in `call` function, complex numbers, and any method that is not listed in
the `methods` of a `Record`.

Source: the documentation of Go's text/template and fmt packages.
"""
