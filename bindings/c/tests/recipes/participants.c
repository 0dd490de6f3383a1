/* Tests that elections, read-write locks and semaphores list their holders and waiters. */

#include "../events.h"

#define ELECTION PINFOLD_ELECTION_LAYOUT_PINFOLD
#define LOCK PINFOLD_LOCK_LAYOUT_PINFOLD
#define WRITE PINFOLD_LOCK_MODE_WRITE
#define FOREVER (-1)

/* Returns 1 if `reply` lists a waiter after the holder, and frees the reply. */
static int has_waiter(pinfold_reply_t *reply)
{
    size_t count = pinfold_reply_item_count(reply);
    EXPECT(count == 1 || count == 2);
    EXPECT(pinfold_reply_holds(pinfold_reply_item(reply, 0)) == 1);
    EXPECT(count == 1 || pinfold_reply_holds(pinfold_reply_item(reply, 1)) == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    return count == 2;
}

static void on_granted(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    tally_post(user_data);
}

static void test_election(pinfold_client_t *client, pinfold_client_t *other)
{
    static events_t leaders;
    pinfold_listener_t listener = listen_for(&leaders);
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_election_observe(other, "/c-leaders", ELECTION, &listener, SOON, &reply));
    uint64_t observer = recipe_of(reply);
    EXPECT(expect_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED)->token == 0);

    EXPECT_OK(pinfold_election_campaign(client, "/c-leaders", "one", 3, ELECTION,
                                        PINFOLD_NO_PRIORITY, NULL, SOON, &reply));
    int64_t token = pinfold_reply_token(reply);
    uint64_t first = recipe_of(reply);
    const event_t *leader = expect_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    EXPECT(strcmp(leader->payload, "one") == 0 && leader->token == token);

    tally_t granted;
    tally_init(&granted);
    EXPECT_OK(pinfold_election_campaign_async(other, "/c-leaders", "two", 3, ELECTION,
                                              PINFOLD_NO_PRIORITY, NULL, on_granted, &granted,
                                              NULL));
    do
        EXPECT_OK(pinfold_election_candidates(client, "/c-leaders", ELECTION, SOON, &reply));
    while (!has_waiter(reply));
    EXPECT_OK(pinfold_election_resign(client, first, SOON, NULL));
    tally_wait(&granted);
    leader = expect_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    EXPECT(strcmp(leader->payload, "two") == 0 && leader->token > token);
    EXPECT_OK(pinfold_election_ignore(other, observer, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE,
                  pinfold_election_ignore(other, observer, SOON, NULL));
}

static void test_read_write_lock(pinfold_client_t *client, pinfold_client_t *other)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_read_write_lock_acquire(client, "/c-book", PINFOLD_LOCK_MODE_READ, NULL, 0,
                                              LOCK, FOREVER, NULL, SOON, &reply));
    uint64_t reader = recipe_of(reply);
    tally_t granted;
    tally_init(&granted);
    EXPECT_OK(pinfold_read_write_lock_acquire_async(other, "/c-book", WRITE, NULL, 0, LOCK,
                                                    FOREVER, NULL, on_granted, &granted, NULL));
    do
        EXPECT_OK(pinfold_read_write_lock_participants(client, "/c-book", LOCK, SOON, &reply));
    while (!has_waiter(reply));
    EXPECT_OK(pinfold_hold_release(client, reader, SOON, NULL));
    tally_wait(&granted);
}

static void test_semaphore(pinfold_client_t *client, pinfold_client_t *other)
{
    const uint32_t permits = 1;
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_semaphore_acquire(client, "/c-seats", permits, NULL, 0, FOREVER, NULL, SOON,
                                        &reply));
    uint64_t lease = recipe_of(reply);
    tally_t granted;
    tally_init(&granted);
    EXPECT_OK(pinfold_semaphore_acquire_async(other, "/c-seats", permits, NULL, 0, FOREVER, NULL,
                                              on_granted, &granted, NULL));
    do
        EXPECT_OK(pinfold_semaphore_participants(client, "/c-seats", permits, SOON, &reply));
    while (!has_waiter(reply));
    EXPECT_OK(pinfold_hold_release(client, lease, SOON, NULL));
    tally_wait(&granted);
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    test_election(client, other);
    test_read_write_lock(client, other);
    test_semaphore(client, other);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 1);
    stop_server();
    return 0;
}
