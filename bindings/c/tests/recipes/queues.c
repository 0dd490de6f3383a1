/* Tests plain queues, which deliver each item to one consumer, and locking queues, which keep an
 * item until it is completed. */

#include "../expect.h"

#define DEFAULT PINFOLD_USUAL_PRIORITY

/* Returns 1 if the reply's data equals `expected`, and frees the reply. */
static int has_data(pinfold_reply_t *reply, const char *expected)
{
    size_t length;
    const uint8_t *data = pinfold_reply_data(reply, &length);
    int same = data != NULL && length == strlen(expected) && memcmp(data, expected, length) == 0;
    EXPECT_OK(pinfold_reply_free(reply));
    return same;
}

static void test_plain_queue(pinfold_client_t *client)
{
    pinfold_reply_t *reply;
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_queue_take(client, "/c-fifo", 0, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_queue_take(client, "/c-fifo", 1, SOON, NULL));
    EXPECT_OK(pinfold_queue_peek(client, "/c-fifo", SOON, &reply));
    EXPECT(pinfold_reply_path(reply) == NULL);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_queue_put(client, "/c-fifo", "low", 3, 200, SOON, NULL));
    pinfold_bytes_t items[] = {{"a", 1}, {"b", 1}};
    EXPECT_OK(pinfold_queue_put_many(client, "/c-fifo", items, 2, DEFAULT, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_queue_put(client, "/c-fifo", "", 0, 1000, SOON, NULL));
    EXPECT_OK(pinfold_queue_length(client, "/c-fifo", SOON, &reply));
    EXPECT(pinfold_reply_number(reply) == 3);
    EXPECT_OK(pinfold_reply_free(reply));

    EXPECT_OK(pinfold_queue_take(client, "/c-fifo", -1, SOON, &reply));
    EXPECT(pinfold_reply_number(reply) == DEFAULT);
    char *path = strdup(pinfold_reply_path(reply));
    EXPECT(has_data(reply, "a"));
    EXPECT_OK(pinfold_queue_peek(client, "/c-fifo", SOON, &reply));
    EXPECT(has_data(reply, "b"));
    EXPECT_OK(pinfold_queue_put_back(client, "/c-fifo", path, "a", 1, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_queue_put_back(client, "/c-fifo", "/c-other", "a", 1, SOON, NULL));
    free(path);
    const char *expected[] = {"a", "b", "low"};
    for (int i = 0; i < 3; i++) {
        EXPECT_OK(pinfold_queue_take(client, "/c-fifo", -1, SOON, &reply));
        EXPECT(has_data(reply, expected[i]));
    }
}

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    if (event->kind == PINFOLD_RECIPE_EVENT_LOST)
        tally_post(user_data);
}

static uint64_t consume(pinfold_client_t *client, const pinfold_listener_t *listener, char **path)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_locking_queue_consume(client, "/c-locking", -1, listener, SOON, &reply));
    uint64_t recipe = pinfold_reply_recipe(reply);
    EXPECT(recipe != 0 && pinfold_reply_token(reply) != 0);
    if (path != NULL)
        *path = strdup(pinfold_reply_path(reply));
    EXPECT(has_data(reply, "work"));
    return recipe;
}

static void test_locking_queue(pinfold_client_t *client, pinfold_client_t *other)
{
    tally_t lost;
    tally_init(&lost);
    pinfold_listener_t listener = {on_event, &lost, count_release};
    pinfold_bytes_t items[] = {{"work", 4}, {"work", 4}};
    EXPECT_OK(pinfold_locking_queue_put_many(client, "/c-locking", items, 2, DEFAULT, SOON, NULL));
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_locking_queue_peek(other, "/c-locking", SOON, &reply));
    EXPECT(has_data(reply, "work"));
    char *path;
    uint64_t item = consume(client, &listener, &path);
    EXPECT(pinfold_client_holds(client, item) == 1 && pinfold_client_holds(other, item) == 0);
    EXPECT_OK(pinfold_client_delete(other, path, PINFOLD_ANY_VERSION, SOON, NULL));
    free(path);
    tally_wait(&lost);
    EXPECT(pinfold_client_holds(client, item) == 0);
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST,
                  pinfold_locking_queue_complete(client, item, NULL, SOON, NULL));

    /* A check of check_path fails once another consumer has the item. */
    EXPECT_OK(pinfold_locking_queue_consume(other, "/c-locking", -1, NULL, SOON, &reply));
    item = pinfold_reply_recipe(reply);
    pinfold_multi_t *check = pinfold_multi_new();
    const char *check_path = pinfold_reply_text(reply, "check_path");
    EXPECT_OK(pinfold_multi_check(check, check_path, PINFOLD_ANY_VERSION));
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_client_multi(other, check, SOON, NULL));
    EXPECT_OK(pinfold_hold_release(other, item, SOON, NULL));
    item = consume(client, NULL, NULL);
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_client_multi(other, check, SOON, NULL));
    EXPECT_OK(pinfold_multi_free(check));
    pinfold_multi_t *ops = pinfold_multi_new();
    EXPECT_OK(pinfold_multi_create(ops, "/c-result", "done", 4, 0, NULL, 0));
    EXPECT_OK(pinfold_locking_queue_complete(client, item, ops, SOON, NULL));
    EXPECT_OK(pinfold_multi_free(ops));
    EXPECT_OK(pinfold_client_get(other, "/c-result", NULL, SOON, &reply));
    EXPECT(has_data(reply, "done"));
    EXPECT_OK(pinfold_client_delete(other, "/c-result", PINFOLD_ANY_VERSION, SOON, NULL));
    EXPECT_OK(pinfold_locking_queue_length(other, "/c-locking", SOON, &reply));
    EXPECT(number_of(reply) == 1);
    item = consume(other, NULL, NULL);
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_locking_queue_consume(client, "/c-locking", 0, NULL, SOON, NULL));
    EXPECT_OK(pinfold_locking_queue_complete(other, item, NULL, SOON, NULL));

    /* A lock handle cannot be used as an item handle. */
    EXPECT_OK(pinfold_lock_acquire(client, "/c-no-item", NULL, 0, 0, -1, NULL, SOON, &reply));
    uint64_t lock = pinfold_reply_recipe(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE,
                  pinfold_locking_queue_complete(client, lock, NULL, SOON, NULL));
    EXPECT_OK(pinfold_hold_release(client, lock, SOON, NULL));
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    test_plain_queue(client);
    test_locking_queue(client, other);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 1);
    stop_server();
    return 0;
}
