"""A leader whose process dies is replaced without waiting for the election timeout."""

from features.releases.shop import leader_of

# Whether a follower sees the error of a broken stream is a race, so one round proves little.
ROUNDS = 10


def early_elections(members):
    return sum(member.log().count("refuses connections from a majority") for member in members)


def test_followers_without_a_write_of_their_own_notice_a_killed_leader(world):
    # A busy machine must neither cause further elections, nor make the followers' poll time out.
    members = world.cluster(3, "--election-timeout=5000", "--heartbeat-interval=1000")

    for number in range(ROUNDS):
        leader = leader_of(members)
        followers = [member for member in members if member is not leader]
        leader.ctl("put", "/round", number)
        for follower in followers:
            assert follower.ctl("get", "/round").strip() == str(number)
        before = early_elections(followers)

        leader.call("kv/put", {"key": "aw=="})
        leader.kill()
        leader_of(followers)

        assert early_elections(followers) > before, f"round {number}"
        leader.start()
