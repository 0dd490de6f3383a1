/* Tests that the library sends a callback's buffered requests before the callback blocks. This must
 * also happen if the blocking call uses a different client. */

#include "../expect.h"

/* A timeout that is shorter than the ping interval. A ping also flushes the buffered requests. With
 * a longer timeout, the test would pass even if the library failed to flush them. */
#define BEFORE_PING 5000

static pinfold_client_t *other;
static tally_t done;

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    pinfold_client_t *client = user_data;
    EXPECT_OK(pinfold_reply_status(reply));
    /* The first request from a callback is sent immediately. Later requests are buffered until the
     * next flush. */
    EXPECT_OK(pinfold_client_delete_async(client, "/first", -1, NULL, NULL, NULL));
    EXPECT_OK(pinfold_barrier_wait(other, "/first", BEFORE_PING, NULL));
    for (int i = 0; i < 20; i++) /* give `client` time to receive its reply */
        EXPECT_OK(pinfold_client_sync(other, "/", SOON, NULL));
    EXPECT_OK(pinfold_client_delete_async(client, "/second", -1, NULL, NULL, NULL));
    EXPECT_OK(pinfold_client_delete_async(client, "/third", -1, NULL, NULL, NULL));
    EXPECT_OK(pinfold_barrier_wait(other, "/third", BEFORE_PING, NULL));
    tally_post(&done);
}

int main(int argc, char **argv)
{
    tally_init(&done);
    pinfold_client_options_t options = options_for(start_server(argc, argv));
    options.session_timeout_ms = 40000;
    pinfold_client_t *client;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    EXPECT_OK(pinfold_client_connect(&options, &other));
    create_node(client, "/first", "");
    create_node(client, "/second", "");
    create_node(client, "/third", "");
    EXPECT_OK(pinfold_client_get_async(client, "/", NULL, on_reply, client, NULL));
    tally_wait(&done);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    stop_server();
    return 0;
}
