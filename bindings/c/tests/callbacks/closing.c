/* Tests closing and freeing a client from a callback. Every operation must still complete, every
 * user_data must be destroyed exactly once, and no call may hang. */

#include "../expect.h"

#define COUNT 200

static pinfold_client_t *client;
static atomic_int completed, closed_replies;
static tally_t released_all;

static void on_released(void *user_data)
{
    (void)user_data;
    tally_post(&released_all);
}

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    int *should_free = user_data;
    pinfold_status_t status = pinfold_reply_status(reply);
    if (status == PINFOLD_ERR_CLOSED || status == PINFOLD_ERR_CLOSING
        || status == PINFOLD_ERR_CONNECTION_LOSS)
        atomic_fetch_add(&closed_replies, 1);
    else
        EXPECT_OK(status);
    if (atomic_fetch_add(&completed, 1) == 0) {
        EXPECT_OK(pinfold_client_close(client));
        EXPECT_OK(pinfold_client_close(client));
        EXPECT_STATUS(PINFOLD_ERR_CLOSED, pinfold_client_sync(client, "/", SOON, NULL));
        if (*should_free) {
            EXPECT_OK(pinfold_client_free(client));
            EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE, pinfold_client_close(client));
        }
    }
}

static void on_state(void *user_data, pinfold_client_t *handle, int32_t state)
{
    (void)user_data, (void)handle, (void)state;
}

static void test_close_in_callback(const char *hosts, int should_free)
{
    atomic_store(&completed, 0);
    pinfold_client_options_t options = options_for(hosts);
    options.on_state = on_state;
    options.on_state_destroy = on_released;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    int submitted = 0;
    for (int i = 0; i < COUNT; i++)
        submitted += pinfold_client_sync_async(client, "/", on_reply, &should_free, on_released)
            == PINFOLD_OK;
    /* Wait until every call's user_data has been destroyed, even if the call was rejected. We wait
     * one extra time for the state callback's user_data, which is destroyed last. */
    for (int i = 0; i < COUNT + 1; i++)
        tally_wait(&released_all);
    EXPECT(atomic_load(&completed) == submitted);
    if (!should_free)
        EXPECT_OK(pinfold_client_free(client));
    EXPECT(!tally_take(&released_all, 0));
}

static void *claim_forever(void *user_data)
{
    pinfold_client_t *waiting = user_data;
    pinfold_reply_t *reply;
    EXPECT_STATUS(PINFOLD_ERR_CLOSED,
                  pinfold_task_queue_claim(waiting, "/nothing", "w", NULL, 0, NULL,
                                           PINFOLD_FOREVER, &reply));
    EXPECT_OK(pinfold_reply_free(reply));
    return NULL;
}

/* Frees another client from inside a callback. A second thread is blocked in a call on that client,
 * and its call must return. Note that pinfold_client_free does not wait when called from a
 * callback. */
static void free_other(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    EXPECT_OK(pinfold_client_free(user_data));
}

static void test_free_ends_blocking_call(const char *hosts)
{
    pinfold_client_t *waiting = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    pthread_t thread;
    EXPECT(pthread_create(&thread, NULL, claim_forever, waiting) == 0);
    /* Wait for the claim call to create the queue's znodes. The call is then known to be
     * pending. */
    pinfold_reply_t *reply;
    for (int exists = 0; !exists; pinfold_reply_free(reply)) {
        EXPECT_OK(pinfold_client_exists(other, "/nothing/tasks", NULL, SOON, &reply));
        exists = pinfold_reply_stat(reply, NULL);
    }
    EXPECT_OK(pinfold_client_sync_async(other, "/", free_other, waiting, on_released));
    tally_wait(&released_all);
    EXPECT(pthread_join(thread, NULL) == 0);
    EXPECT_OK(pinfold_client_free(other));
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    tally_init(&released_all);
    test_close_in_callback(hosts, 0);
    test_close_in_callback(hosts, 1);
    test_free_ends_blocking_call(hosts);

    /* A client that never connects can also be closed. */
    pinfold_client_options_t options = options_for("127.0.0.1:1");
    options.connect_timeout_ms = 100;
    EXPECT_STATUS(PINFOLD_ERR_NOT_CONNECTED, pinfold_client_connect(&options, &client));
    EXPECT(client == NULL);
    /* The 50 ms limit of the blocking call must expire before the connect timeout does. */
    options.connect_timeout_ms = SOON;
    EXPECT_OK(pinfold_client_open(&options, &client));
    EXPECT_OK(pinfold_client_get_async(client, "/", NULL, NULL, NULL, on_released));
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_client_get(client, "/", NULL, 50, NULL));
    EXPECT_OK(pinfold_client_free(client));
    EXPECT(tally_take(&released_all, 0));
    stop_server();
    return 0;
}
