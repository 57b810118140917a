"""The implementation of `./dev`. Standard library only: this code runs before `.venv` exists."""
