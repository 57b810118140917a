"""The command line of `./dev hosts`. The hosts themselves are in `testkit.hosts`."""
