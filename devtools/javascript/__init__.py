"""The locked tools and the settings with which `./dev lint` checks the console's JavaScript."""
