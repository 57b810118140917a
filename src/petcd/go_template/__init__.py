"""An implementation of Go's `text/template` language, for confd templates.

```
source -> lexer (tokens) -> parser (nodes) -> execution (text)
                                                 |-> operations  truth, comparison, index, len
                                                 |-> printing    `%v` and printf
```

Template values are Python's str, bool, int, float, list, dict and None, plus `values.Record` for
Go's structs and other named types. The package does no I/O: the caller passes in any function that
reads files, the clock or the network.

Not supported: `call`, complex numbers, and methods other than those that a record provides.

Source: the documentation of Go's text/template and fmt packages.
"""
