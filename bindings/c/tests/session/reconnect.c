/* Tests a server restart. The state callback must report the restart, and the client must retry its
 * pending reads. The session and its watches must survive. The test then renews the client. */

#include "../expect.h"

static tally_t states[PINFOLD_SESSION_STATE_CLOSED + 1];
static tally_t event_seen;

static void on_state(void *user_data, pinfold_client_t *client, int32_t state)
{
    EXPECT(client != NULL && user_data == (void *)states);
    EXPECT(state >= 0 && state <= PINFOLD_SESSION_STATE_CLOSED);
    tally_post(&states[state]);
}

static void on_event(void *user_data, const pinfold_watch_event_t *event)
{
    (void)user_data;
    EXPECT(event->kind == PINFOLD_EVENT_DATA_CHANGED);
    tally_post(&event_seen);
}

static void on_lost(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT(pinfold_reply_status(reply) != PINFOLD_OK);
    EXPECT(strlen(pinfold_reply_message(reply)) > 0);
    tally_post(user_data);
}

static void on_read(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    tally_post(user_data);
}

int main(void)
{
    alarm(120);
    for (int i = 0; i <= PINFOLD_SESSION_STATE_CLOSED; i++)
        tally_init(&states[i]);
    tally_init(&event_seen);
    char directory[] = "/tmp/pinfold-c-XXXXXX";
    EXPECT(mkdtemp(directory) != NULL);
    char data[64], address[64], command[128];
    snprintf(data, sizeof data, "%s/data", directory);

    pinfold_server_options_t server_options;
    EXPECT_OK(pinfold_server_options_init(&server_options, sizeof server_options));
    server_options.data_dir = data;
    server_options.tick_time_ms = 500;
    pinfold_server_t *server;
    EXPECT_OK(pinfold_server_start(&server_options, &server));
    snprintf(address, sizeof address, "%s", pinfold_server_address(server));
    server_options.listen = address;

    pinfold_client_options_t options = options_for(address);
    options.on_state = on_state;
    options.on_state_user_data = states;
    options.on_state_destroy = count_release;
    pinfold_client_t *client;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    tally_wait(&states[PINFOLD_SESSION_STATE_CONNECTED]);
    int64_t session = pinfold_client_session_id(client);
    create_node(client, "/stays", "1");
    pinfold_watcher_t watcher = {on_event, NULL, count_release};
    EXPECT_OK(pinfold_client_get(client, "/stays", &watcher, SOON, NULL));

    /* Pause the link, so that both requests are still pending when the connection breaks. */
    tally_t read, lost;
    tally_init(&read);
    tally_init(&lost);
    EXPECT_OK(pinfold_server_pause_link(server, session));
    EXPECT_OK(pinfold_client_set_async(client, "/stays", "", 0, 9, on_lost, &lost, NULL));
    EXPECT_OK(pinfold_client_get_async(client, "/stays", NULL, on_read, &read, NULL));
    EXPECT_OK(pinfold_server_free(server));
    tally_wait(&states[PINFOLD_SESSION_STATE_SUSPENDED]);
    tally_wait(&lost);
    EXPECT_OK(pinfold_server_start(&server_options, &server));
    tally_wait(&states[PINFOLD_SESSION_STATE_CONNECTED]);
    tally_wait(&read);
    EXPECT(pinfold_client_session_id(client) == session);
    EXPECT_OK(pinfold_client_set(client, "/stays", "2", 1, 0, SOON, NULL));
    tally_wait(&event_seen);

    /* The old and the renewed client share the state callback. The callback's user_data is
     * destroyed only after both clients have been freed. */
    pinfold_client_t *renewed;
    EXPECT_OK(pinfold_client_renew(client, &renewed));
    tally_wait(&states[PINFOLD_SESSION_STATE_CONNECTED]);
    wait_for_releases(1);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT(atomic_load(&released) == 1);
    EXPECT_OK(pinfold_client_get(renewed, "/stays", NULL, SOON, NULL));

    /* Freeing a client completes its pending requests even if no server is running. */
    EXPECT_OK(pinfold_server_free(server));
    tally_wait(&states[PINFOLD_SESSION_STATE_SUSPENDED]);
    EXPECT_OK(pinfold_client_set_async(renewed, "/stays", "3", 1, -1, on_lost, &lost, NULL));
    EXPECT_OK(pinfold_client_free(renewed));
    EXPECT(tally_take(&lost, 0));
    EXPECT(atomic_load(&released) == 2);
    snprintf(command, sizeof command, "rm -r %s", directory);
    EXPECT(system(command) == 0);
    return 0;
}
