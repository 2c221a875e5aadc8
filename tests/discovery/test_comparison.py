"""A short comparison with Consul."""

import comparison


class Short(comparison.Comparison):
    def test_the_answers_are_those_of_consul(self):
        self.compare(range(4))
