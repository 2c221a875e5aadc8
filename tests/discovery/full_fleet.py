"""The tests of test_fleet.py with 50 hosts and 1,000 instances, and members that are frozen."""

import test_fleet


class Fleet(test_fleet.Fleet):
    HOSTS = 50

    def test_frozen_members_change_nothing(self):
        self.outlast(
            lambda: [member.pause() for member in self.cluster], lambda: [member.resume() for member in self.cluster]
        )
