"""The table of RESULTS.md: every feature, on a small and a ten times larger input."""
