"""Development tools that generate files in this repository. They are not shipped."""
