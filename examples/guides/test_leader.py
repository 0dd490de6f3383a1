"""Tests an expired session. The pinfold package provides both pytest fixtures."""

import pinfold


def test_another_client_is_elected_when_the_session_expires(
    pinfold_server: pinfold.Server, pinfold_client: pinfold.Client
) -> None:
    first = pinfold.LeaderElection(pinfold_client, "/leader").campaign()
    pinfold_server.expire_session(pinfold_client.session_id)
    assert first.wait_lost(timeout=10)

    with pinfold.Client(pinfold_server.address) as other:
        with pinfold.LeaderElection(other, "/leader").lead(timeout=10) as second:
            assert second.token > first.token


# [readme
def test_lock_is_lost(pinfold_server: pinfold.Server, pinfold_client: pinfold.Client) -> None:
    hold = pinfold.Lock(pinfold_client, "/lock").acquire()
    pinfold_server.expire_session(pinfold_client.session_id)
    assert hold.wait_lost(timeout=10)
    # readme]
