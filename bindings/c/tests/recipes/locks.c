/* Tests the handles and events of locks, read-write locks and semaphores. */

#include "../expect.h"

#define LAYOUT PINFOLD_LOCK_LAYOUT_PINFOLD
#define FOREVER (-1)
#define NO_WAIT 0

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    EXPECT(event->size >= sizeof *event && event->recipe != 0);
    if (event->kind == PINFOLD_RECIPE_EVENT_LOST)
        tally_post(user_data);
}

static uint64_t acquire(pinfold_client_t *client, const pinfold_listener_t *listener, char *znode,
                        size_t size)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_lock_acquire(client, "/c-lock", "me", 2, LAYOUT, FOREVER, listener, SOON,
                                   &reply));
    EXPECT(pinfold_reply_token(reply) != 0);
    if (znode != NULL)
        snprintf(znode, size, "%s", pinfold_reply_path(reply));
    return recipe_of(reply);
}

static void on_timeout(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT(pinfold_reply_status(reply) == PINFOLD_ERR_TIMEOUT);
    tally_post(user_data);
}

/* Tries to acquire a lock that another client holds. Both forms of the call must fail with TIMEOUT
 * and destroy the listener immediately. */
static void expect_busy(pinfold_client_t *client, int64_t wait_ms)
{
    int before = atomic_load(&released);
    pinfold_listener_t listener = {on_event, NULL, count_release};
    pinfold_reply_t *reply;
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_lock_acquire(client, "/c-lock", NULL, 0, LAYOUT,
                                                            wait_ms, &listener, SOON, &reply));
    EXPECT(pinfold_reply_outcome(reply) == PINFOLD_OUTCOME_NOT_APPLIED);
    EXPECT(pinfold_reply_recipe(reply) == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT(atomic_load(&released) == before + 1);

    tally_t done;
    tally_init(&done);
    EXPECT_OK(pinfold_lock_acquire_async(client, "/c-lock", NULL, 0, LAYOUT, wait_ms, &listener,
                                         on_timeout, &done, NULL));
    tally_wait(&done);
    EXPECT(atomic_load(&released) == before + 2);
}

static void test_lock(pinfold_client_t *client, pinfold_client_t *other)
{
    tally_t lost;
    tally_init(&lost);
    pinfold_listener_t listener = {on_event, &lost, count_release};
    char znode[256];
    uint64_t held = acquire(client, &listener, znode, sizeof znode);
    expect_busy(other, NO_WAIT);
    expect_busy(other, 1);

    /* A call that times out leaves the lock's queue. */
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_lock_acquire(other, "/c-lock", NULL, 0, LAYOUT,
                                                            FOREVER, NULL, 1, NULL));
    pinfold_reply_t *reply;
    size_t count;
    do {
        EXPECT_OK(pinfold_lock_participants(client, "/c-lock", LAYOUT, SOON, &reply));
        count = pinfold_reply_item_count(reply);
        const pinfold_reply_t *first = pinfold_reply_item(reply, 0);
        size_t length;
        EXPECT(memcmp(pinfold_reply_data(first, &length), "me", 2) == 0 && length == 2);
        EXPECT(pinfold_reply_holds(first) == 1 && strcmp(pinfold_reply_path(first), znode) == 0);
        EXPECT(pinfold_reply_item(reply, count) == NULL);
        EXPECT_OK(pinfold_reply_free(reply));
    } while (count > 1);

    pinfold_multi_t *multi = pinfold_multi_new();
    EXPECT_OK(pinfold_multi_set(multi, "/", "mine", 4, -1));
    EXPECT_OK(pinfold_hold_write(client, held, multi, SOON, NULL));
    EXPECT_OK(pinfold_client_delete(other, znode, -1, SOON, NULL));
    tally_wait(&lost);
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST, pinfold_hold_write(client, held, multi, SOON, NULL));
    EXPECT_OK(pinfold_multi_free(multi));
    acquire(other, NULL, NULL, 0);
}

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT(pinfold_reply_status(reply) == PINFOLD_ERR_CANCELLED);
    tally_post(user_data);
}

/* `test_lock` leaves the lock held, so this acquisition waits until it is cancelled. */
static void test_cancel(pinfold_client_t *client)
{
    tally_t cancelled;
    tally_init(&cancelled);
    EXPECT_OK(pinfold_lock_acquire_async(client, "/c-lock", NULL, 0, LAYOUT, FOREVER, NULL,
                                         on_reply, &cancelled, NULL));
    uint64_t ticket = pinfold_last_ticket();
    EXPECT_OK(pinfold_client_cancel(client, ticket));
    tally_wait(&cancelled);
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT, pinfold_client_cancel(client, ticket));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE, pinfold_client_cancel(NULL, ticket));
}

static void test_read_write_lock_and_semaphore(pinfold_client_t *client)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_read_write_lock_acquire(client, "/c-rw", PINFOLD_LOCK_MODE_READ, NULL, 0,
                                              LAYOUT, FOREVER, NULL, SOON, &reply));
    uint64_t reader = recipe_of(reply);
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_read_write_lock_acquire(client, "/c-rw", PINFOLD_LOCK_MODE_WRITE, NULL, 0,
                                                  LAYOUT, NO_WAIT, NULL, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_read_write_lock_acquire(client, "/c-rw", 9, NULL, 0, LAYOUT, FOREVER,
                                                  NULL, SOON, NULL));
    EXPECT_OK(pinfold_semaphore_acquire(client, "/c-few", 1, NULL, 0, FOREVER, NULL, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_semaphore_acquire(client, "/c-few", 1, NULL, 0, NO_WAIT, NULL, SOON,
                                            NULL));
    EXPECT_OK(pinfold_hold_release(client, reader, SOON, NULL));
    EXPECT_OK(pinfold_hold_release(client, reader, SOON, NULL));
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    test_lock(client, other);
    test_cancel(client);
    test_read_write_lock_and_semaphore(client);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 5);
    stop_server();
    return 0;
}
