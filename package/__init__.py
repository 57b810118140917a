"""Debian and RPM packages (`./dev package`); see docs/getting-started/installation.md.

    tree.py         what both packages install, in a folder as in /
    environment.py  the part below /usr/lib/petcd: petcd, what it needs, its commands
    man_pages.py    pages for man, made from the commands' own help
    scripts.py      what runs on the machine when a package comes and goes
    deb.py, rpm.py  the two formats
    trial.py        both in a Debian that is made for it

The same wheel, environment and date give the same bytes.
"""
