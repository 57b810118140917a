"""What all commands share: command tables, flag parsing, help, completion and tables."""
