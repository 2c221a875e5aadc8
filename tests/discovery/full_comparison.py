"""A long comparison with Consul."""

import comparison


class Long(comparison.Comparison):
    def test_the_answers_are_those_of_consul(self):
        self.compare(range(4, 204))
