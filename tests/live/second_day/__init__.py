"""Real applications, built from Debian's packages, keep their data through what happens after the first deployment."""
