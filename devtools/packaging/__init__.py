"""Builds the .tar.gz, the .deb and the .rpm (`./dev package`); see docs/operating/deployment.md.

    runtime.py      the Python that the packages carry, with petcd's dependencies
    bundle.py       the runtime, petcd and its commands, in one directory
    archive.py      the bundle as a .tar.gz
    tree.py         the file tree that the .deb and the .rpm install, around the bundle
    man_pages.py    man pages, generated from the commands' help
    scripts.py      the scripts that run on installation, upgrade and removal
    deb.py, rpm.py  the two package formats
    development.py  quick packages for the tests on real hosts
    trial.py        tests the three packages on Debian hosts without Python
    image.py        builds and tests the container image (`./dev image`)

Builds are reproducible: the same wheel, runtime and date produce the same bytes.
"""
