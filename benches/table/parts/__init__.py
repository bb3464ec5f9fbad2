"""The parts of the table. Each has a function `measure`, and can run alone."""
