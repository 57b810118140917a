"""Builds Debian and RPM packages (`./dev package`); see docs/operating/deployment.md.

    tree.py         the file tree that both packages install
    environment.py  /usr/lib/petcd: petcd, its dependencies and its commands
    man_pages.py    man pages, generated from the commands' help
    scripts.py      the scripts that run on installation, upgrade and removal
    deb.py, rpm.py  the two package formats
    development.py  quick packages for the tests on real hosts
    trial.py        tests both packages on a fresh Debian host
    image.py        builds and tests the container image (`./dev image`)

Builds are reproducible: the same wheel, environment and date produce the same bytes.
"""
