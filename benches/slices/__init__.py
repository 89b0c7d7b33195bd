"""The parts of benches/speed, which measures its subjects in alternating slices of time."""
