"""The LMDB database of a member."""
