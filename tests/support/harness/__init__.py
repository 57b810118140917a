"""Test phases, pytest plugins, external tools, and helpers that fit any kind of test."""
