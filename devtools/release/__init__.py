"""`./dev release`: builds and tests the files of a release. It publishes nothing.

* `steps` builds each artifact, for the local rehearsal and for `.github/workflows/release.yml`.
* `sources` prepares the sdist's sources for PyPI.
* `trial` installs an sdist or a wheel as a user does, and runs the README's quickstart.

These modules run in the process of `./dev`, so they need only the standard library.
"""
