/* Shows how to test an application's handling of lost leadership, by making the embedded server
 * expire the leader's session. */

#include "../expect.h"

static tally_t lost;

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_LEADERSHIP_LOST)
        tally_post(&lost);
}

int main(void)
{
    const char *hosts = start_server(1, NULL);
    pinfold_client_t *leader = connect_to(hosts), *other = connect_to(hosts);
    pinfold_listener_t listener = {on_event, NULL, count_release};
    pinfold_reply_t *reply;
    tally_init(&lost);
    EXPECT_OK(pinfold_election_campaign(leader, "/lead", "a", 1, PINFOLD_ELECTION_LAYOUT_PINFOLD,
                                        PINFOLD_NO_PRIORITY, &listener, SOON, &reply));
    uint64_t leadership = recipe_of(reply);
    EXPECT(pinfold_client_holds(leader, leadership) == 1);

    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(leader)));
    tally_wait(&lost);
    EXPECT(pinfold_client_holds(leader, leadership) == 0);
    EXPECT_OK(pinfold_election_campaign(other, "/lead", "b", 1, PINFOLD_ELECTION_LAYOUT_PINFOLD,
                                        PINFOLD_NO_PRIORITY, NULL, SOON, NULL));

    /* Sessions survive a brief server outage. */
    EXPECT_OK(pinfold_server_crash(test_server));
    EXPECT_OK(pinfold_server_restart(test_server));
    EXPECT_OK(pinfold_client_exists(other, "/lead", NULL, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_SERVER, pinfold_server_expire_session(test_server, 4711));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE, pinfold_server_crash(NULL));

    EXPECT_OK(pinfold_client_free(other));
    EXPECT_OK(pinfold_client_free(leader));
    EXPECT(atomic_load(&released) == 1);
    stop_server();
    return 0;
}
