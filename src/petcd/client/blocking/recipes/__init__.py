# Generated from petcd/client/aio/recipes/__init__.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Recipes: what programs build of keys, leases and watches, ready to be used.

```
  methods                                the recipes as methods of a client
  lock      election                     one at a time
  turns                                  places in a line, which those are made of
  registry  balancer                     services: where they are, and which one is next
  cache                                  a copy of some keys in memory
  barrier   counter                      a gate, a number
  queue     topic                        jobs for workers, messages for subscribers
  writer                                 transactions that happen once each
  kit                                    what a recipe needs of its client
```

Whatever a recipe writes may be repeated: when an answer is lost it asks again, and nothing happens
twice.
"""
