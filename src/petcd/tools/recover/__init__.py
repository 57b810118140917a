"""`petcd recover`: restores quorum from the data of a surviving member."""
