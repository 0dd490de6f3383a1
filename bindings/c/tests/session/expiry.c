/* Tests session expiry. While the server is down, the client uses its own clock to decide that the
 * session has expired. After a restart, the server also expires the session and deletes the
 * session's ephemeral znode. */

#include "../expect.h"

static tally_t states[PINFOLD_SESSION_STATE_CLOSED + 1];
static tally_t deleted;
static tally_t lost;
static tally_t logged;
static tally_t log_released;

static void on_log(void *user_data, int32_t level, const char *source, const char *message)
{
    (void)user_data;
    EXPECT(level == PINFOLD_LOG_LEVEL_WARNING && strcmp(source, "client") == 0);
    if (strstr(message, "has expired") != NULL)
        tally_post(&logged);
}

static void release_log(void *user_data)
{
    tally_post(user_data);
}

static void on_state(void *user_data, pinfold_client_t *client, int32_t state)
{
    (void)user_data;
    (void)client;
    tally_post(&states[state]);
}

static void on_deleted(void *user_data, const pinfold_watch_event_t *event)
{
    (void)user_data;
    EXPECT(event->kind == PINFOLD_EVENT_DELETED && strcmp(event->path, "/mine") == 0);
    tally_post(&deleted);
}

static void on_lost(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data;
    EXPECT(pinfold_reply_status(reply) == PINFOLD_ERR_SESSION_EXPIRED);
    EXPECT(pinfold_reply_outcome(reply) == PINFOLD_OUTCOME_SESSION_OVER);
    EXPECT(strcmp(pinfold_reply_error_path(reply), "/never") == 0);
    tally_post(&lost);
}

int main(void)
{
    alarm(120);
    for (int i = 0; i <= PINFOLD_SESSION_STATE_CLOSED; i++)
        tally_init(&states[i]);
    tally_init(&deleted);
    tally_init(&lost);
    tally_init(&logged);
    tally_init(&log_released);
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_WARNING, on_log, &log_released, release_log));
    char directory[] = "/tmp/pinfold-c-XXXXXX";
    EXPECT(mkdtemp(directory) != NULL);
    char data[64], address[64], command[128];
    snprintf(data, sizeof data, "%s/data", directory);
    pinfold_server_options_t server_options;
    EXPECT_OK(pinfold_server_options_init(&server_options, sizeof server_options));
    server_options.data_dir = data;
    server_options.tick_time_ms = 250;
    pinfold_server_t *server;
    EXPECT_OK(pinfold_server_start(&server_options, &server));
    snprintf(address, sizeof address, "%s", pinfold_server_address(server));
    server_options.listen = address;

    pinfold_client_options_t options = options_for(address);
    options.session_timeout_ms = 500;
    options.on_state = on_state;
    pinfold_client_t *client;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    EXPECT(pinfold_client_session_timeout_ms(client) == 500);
    EXPECT_OK(pinfold_client_create(client, "/mine", "", 0, PINFOLD_CREATE_MODE_EPHEMERAL, NULL, 0,
                                    SOON, NULL));
    options.on_state = NULL;
    options.renew_session = 1;
    pinfold_client_t *renewing;
    EXPECT_OK(pinfold_client_connect(&options, &renewing));
    int64_t first = pinfold_client_session_id(renewing);
    EXPECT_OK(pinfold_server_free(server));
    tally_wait(&states[PINFOLD_SESSION_STATE_SUSPENDED]);
    EXPECT_OK(pinfold_client_create_async(client, "/never", "", 0, 0, NULL, 0, on_lost, NULL,
                                          NULL));
    tally_wait(&lost);
    tally_wait(&states[PINFOLD_SESSION_STATE_EXPIRED]);
    EXPECT(pinfold_client_state(client) == PINFOLD_SESSION_STATE_EXPIRED);
    EXPECT_STATUS(PINFOLD_ERR_SESSION_EXPIRED,
                  pinfold_client_get(client, "/", NULL, SOON, NULL));

    tally_wait(&logged);
    tally_wait(&logged);

    /* The server recovers the old session from disk, but no client keeps that session alive. */
    EXPECT_OK(pinfold_server_start(&server_options, &server));
    pinfold_client_t *renewed;
    EXPECT_OK(pinfold_client_renew(client, &renewed));
    EXPECT_OK(pinfold_client_wait_connected(renewed));
    EXPECT(pinfold_client_session_id(renewed) != pinfold_client_session_id(client));
    pinfold_watcher_t watcher = {on_deleted, NULL, NULL};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_client_exists(renewed, "/mine", &watcher, SOON, &reply));
    if (pinfold_reply_stat(reply, NULL) == 1)
        tally_wait(&deleted);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_client_exists(renewed, "/never", NULL, SOON, &reply));
    EXPECT(pinfold_reply_stat(reply, NULL) == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_client_exists(renewing, "/", NULL, SOON, NULL));
    EXPECT(pinfold_client_session_id(renewing) != first);
    EXPECT_OK(pinfold_client_free(renewing));
    EXPECT_OK(pinfold_client_free(renewed));
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_server_free(server));
    EXPECT_OK(pinfold_log_listen(0, NULL, NULL, NULL));
    tally_wait(&log_released);
    snprintf(command, sizeof command, "rm -r %s", directory);
    EXPECT(system(command) == 0);
    return 0;
}
