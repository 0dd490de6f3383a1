/* Tests that state, watch and reply callbacks can make blocking calls on their own client. */

#include "../expect.h"

static tally_t done;

static void set_and_signal(pinfold_client_t *client)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_client_set(client, "/blocking", "b", 1, -1, SOON, &reply));
    pinfold_stat_t stat;
    EXPECT(pinfold_reply_stat(reply, &stat) == 1);
    EXPECT_OK(pinfold_reply_free(reply));
    tally_post(&done);
}

static void on_state(void *user_data, pinfold_client_t *client, int32_t state)
{
    (void)user_data;
    if (state == PINFOLD_SESSION_STATE_CONNECTED) {
        create_node(client, "/blocking", "a");
        set_and_signal(client);
    }
}

static void on_event(void *user_data, const pinfold_watch_event_t *event)
{
    (void)event;
    set_and_signal(user_data);
}

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    set_and_signal(user_data);
}

int main(int argc, char **argv)
{
    tally_init(&done);
    pinfold_client_options_t options = options_for(start_server(argc, argv));
    options.on_state = on_state;
    pinfold_client_t *client;
    EXPECT_OK(pinfold_client_open(&options, &client));
    EXPECT_OK(pinfold_client_wait_connected(client));
    tally_wait(&done);
    EXPECT(pinfold_client_state(client) == PINFOLD_SESSION_STATE_CONNECTED);

    pinfold_watcher_t watcher = {on_event, client, count_release};
    EXPECT_OK(pinfold_client_get_async(client, "/blocking", &watcher, on_reply, client,
                                       count_release));
    tally_wait(&done); /* the set in on_reply triggers the watch */
    tally_wait(&done);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT(atomic_load(&released) == 2);
    stop_server();
    return 0;
}
