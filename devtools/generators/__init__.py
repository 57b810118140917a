"""Programs that write the generated files of this repository, which CONTRIBUTING.md lists."""
