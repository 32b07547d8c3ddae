"""The error of the bundler."""


class BundleError(Exception):
    """A program cannot be packed. The message gives the cause and what to do."""
