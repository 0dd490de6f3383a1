/* Tests recipes after a session expires. The client must lose only the resources that the session
 * held. Caches, group watches, election observers and partitioners must resume in a new session and
 * report that they have resumed. The client must still be able to submit tasks. */

#include "../expect.h"

/* One semaphore for each event kind, which counts the events that a recipe has emitted. */
typedef struct {
    tally_t kinds[PINFOLD_RECIPE_EVENT_PARTITION_LOST + 1];
} counts_t;

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    tally_post(&((counts_t *)user_data)->kinds[event->kind]);
}

static pinfold_listener_t listen_for(counts_t *counts)
{
    for (size_t kind = 0; kind <= PINFOLD_RECIPE_EVENT_PARTITION_LOST; kind++)
        tally_init(&counts->kinds[kind]);
    return (pinfold_listener_t){on_event, counts, count_release};
}

static void wait_for_event(counts_t *counts, int32_t kind)
{
    tally_wait(&counts->kinds[kind]);
}

int main(void)
{
    const char *hosts = start_server(1, NULL);
    pinfold_client_t *client = connect_to(hosts), *other = connect_to(hosts);
    create_node(other, "/conf", "old");
    counts_t cache, members, leaders, partitions;
    pinfold_listener_t to_cache = listen_for(&cache), to_members = listen_for(&members);
    pinfold_listener_t to_leaders = listen_for(&leaders), to_parts = listen_for(&partitions);
    const char *const items[] = {"x"};
    const int32_t layout = PINFOLD_ELECTION_LAYOUT_PINFOLD;
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_cache_start(client, "/conf", -1, &to_cache, SOON, &reply));
    uint64_t cache_handle = recipe_of(reply);
    EXPECT_OK(pinfold_group_watch(client, "/group", &to_members, SOON, NULL));
    EXPECT_OK(pinfold_election_observe(client, "/lead", layout, &to_leaders, SOON, NULL));
    EXPECT_OK(pinfold_partitioner_start(client, "/shares", "a", items, 1, 1, &to_parts, SOON,
                                        NULL));
    EXPECT_OK(pinfold_lock_acquire(client, "/lock", NULL, 0, PINFOLD_LOCK_LAYOUT_PINFOLD, -1, NULL,
                                   SOON, &reply));
    uint64_t held = recipe_of(reply);
    wait_for_event(&cache, PINFOLD_RECIPE_EVENT_INITIALIZED);
    wait_for_event(&members, PINFOLD_RECIPE_EVENT_INITIALIZED);
    wait_for_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    wait_for_event(&partitions, PINFOLD_RECIPE_EVENT_PARTITION_GAINED);

    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(client)));
    wait_for_event(&cache, PINFOLD_RECIPE_EVENT_SESSION_RENEWED);
    wait_for_event(&members, PINFOLD_RECIPE_EVENT_SESSION_RENEWED);
    wait_for_event(&partitions, PINFOLD_RECIPE_EVENT_PARTITION_LOST);
    wait_for_event(&partitions, PINFOLD_RECIPE_EVENT_PARTITION_GAINED);
    EXPECT(pinfold_client_holds(client, held) == 0);

    EXPECT_OK(pinfold_client_set(other, "/conf", "new", 3, -1, SOON, NULL));
    wait_for_event(&cache, PINFOLD_RECIPE_EVENT_NODE_CHANGED);
    EXPECT_OK(pinfold_cache_get(client, cache_handle, "/conf", SOON, &reply));
    size_t length;
    EXPECT(memcmp(pinfold_reply_data(reply, &length), "new", 3) == 0 && length == 3);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_group_join(other, "/group", "b", "", 0, 1, NULL, SOON, NULL));
    wait_for_event(&members, PINFOLD_RECIPE_EVENT_MEMBER_JOINED);
    EXPECT_OK(pinfold_election_campaign(other, "/lead", "b", 1, layout, PINFOLD_NO_PRIORITY, NULL,
                                        SOON, NULL));
    wait_for_event(&leaders, PINFOLD_RECIPE_EVENT_LEADER_CHANGED);
    EXPECT_OK(pinfold_task_queue_submit(client, "/tasks", "", 0, NULL, SOON, NULL));
    /* Recipes continue in a new session, but plain requests keep failing after the old session
     * expires. These failures tell the caller that its ephemeral znodes were deleted. */
    EXPECT_STATUS(PINFOLD_ERR_SESSION_EXPIRED, pinfold_client_get(client, "/", NULL, SOON, NULL));

    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 4);
    stop_server();
    return 0;
}
