/* Tests listeners that fall behind the events of a partitioner or an election's observer. */

#include "../events.h"

#define LAYOUT PINFOLD_ELECTION_LAYOUT_PINFOLD

/* Each post lets one call of `record_and_wait` return. */
static tally_t resume;

static void record_and_wait(void *user_data, const pinfold_recipe_event_t *event)
{
    record_event(user_data, event);
    if (event->kind != PINFOLD_RECIPE_EVENT_ENDED)
        tally_wait(&resume);
}

static pinfold_listener_t listen_slowly(events_t *events)
{
    pinfold_listener_t listener = listen_for(events);
    listener.callback = record_and_wait;
    return listener;
}

/* Waits until the partitioner's only item has a token above `after`, and returns that token. */
static int64_t held_token(pinfold_client_t *client, uint64_t shards, int64_t after)
{
    for (;; usleep(10000)) {
        pinfold_reply_t *reply;
        EXPECT_OK(pinfold_partitioner_held(client, shards, SOON, &reply));
        bool is_held = pinfold_reply_item_count(reply) > 0;
        int64_t token = is_held ? pinfold_reply_token(pinfold_reply_item(reply, 0)) : 0;
        EXPECT_OK(pinfold_reply_free(reply));
        if (token > after)
            return token;
    }
}

static void test_calls_of_a_lost_partition(pinfold_client_t *client)
{
    static events_t events;
    pinfold_listener_t listener = listen_slowly(&events);
    const char *items[] = {"a"};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_partitioner_start(client, "/c-slow-shards", "me", items, 1, 1, &listener,
                                        SOON, &reply));
    uint64_t shards = recipe_of(reply);
    pinfold_multi_t *ops = pinfold_multi_new();
    EXPECT_OK(pinfold_multi_check(ops, "/c-slow-shards", PINFOLD_ANY_VERSION));

    int64_t first = expect_event(&events, PINFOLD_RECIPE_EVENT_PARTITION_GAINED)->token;
    EXPECT_OK(pinfold_client_delete(client, "/c-slow-shards/claims/a", PINFOLD_ANY_VERSION, SOON,
                                    NULL));
    int64_t second = held_token(client, shards, first);
    tally_post(&resume);
    expect_event(&events, PINFOLD_RECIPE_EVENT_PARTITION_LOST);
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST,
                  pinfold_partitioner_write(client, shards, "a", ops, SOON, NULL));
    EXPECT_OK(pinfold_partitioner_release_async(client, shards, "a", NULL, NULL, NULL));
    EXPECT(held_token(client, shards, 0) == second);

    /* The gain counts as soon as its listener is running. */
    tally_post(&resume);
    expect_event(&events, PINFOLD_RECIPE_EVENT_PARTITION_GAINED);
    EXPECT_OK(pinfold_partitioner_write(client, shards, "a", ops, SOON, NULL));
    tally_post(&resume);
    EXPECT_OK(pinfold_multi_free(ops));
    EXPECT_OK(pinfold_partitioner_close(client, shards, SOON, NULL));
}

static uint64_t campaign(pinfold_client_t *client, const char *data)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_election_campaign(client, "/c-slow-leaders", data, strlen(data), LAYOUT,
                                        PINFOLD_NO_PRIORITY, NULL, SOON, &reply));
    EXPECT_OK(pinfold_election_leader(client, "/c-slow-leaders", LAYOUT, SOON, NULL));
    return recipe_of(reply);
}

static void test_observer_skips_to_the_latest_leader(pinfold_client_t *client)
{
    static events_t leaders;
    pinfold_listener_t listener = listen_slowly(&leaders);
    EXPECT_OK(pinfold_election_observe(client, "/c-slow-leaders", LAYOUT, &listener, SOON, NULL));
    const event_t *leader = expect_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    for (int term = 0; term < 10; term++)
        EXPECT_OK(pinfold_election_resign(client, campaign(client, "short"), SOON, NULL));
    campaign(client, "last");

    /* The observer may still be reading the last changes. */
    for (int calls = 0; strcmp(leader->payload, "last") != 0; calls++) {
        EXPECT(calls < 3);
        tally_post(&resume);
        leader = expect_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    }
    tally_post(&resume);
}

int main(int argc, char **argv)
{
    pinfold_client_t *client = connect_to(start_server(argc, argv));
    tally_init(&resume);
    test_calls_of_a_lost_partition(client);
    test_observer_skips_to_the_latest_leader(client);
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
