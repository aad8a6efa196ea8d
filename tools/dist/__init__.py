"""The packages of a release: `make dist`. Standard library and Debian's `dpkg-deb` only."""
