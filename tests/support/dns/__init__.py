"""Real and fake name servers and resolvers."""
