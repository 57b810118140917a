"""`python -m petcd`: the `petcd` command, for installations whose scripts are not on the PATH."""

from petcd.cli.petcd import main

if __name__ == "__main__":
    main()
