"""`make bench-page`: the performance page and the figures that other pages quote, from one run."""
