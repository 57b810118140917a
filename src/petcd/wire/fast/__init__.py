"""Specialized codecs for the most common messages. `petcd.wire.codec` is their reference."""
