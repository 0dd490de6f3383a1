/* Tests that the log reports problems that would otherwise go unnoticed. The log must report lost
 * and restored connections, and duplicate worker IDs. It must also warn if a worker or task waits
 * indefinitely, or if results are never deleted. */

#include "../expect.h"
#include <time.h>

#define RESULTS 10000
#define BATCH_SIZE 1000

enum { RECONNECTED, LOST, NO_MASTER, SAME_ID, UNSERVED, NO_RETENTION, MESSAGES };

static const struct {
    const char *source, *fragment;
    int32_t level;
} EXPECTED[MESSAGES] = {
    [RECONNECTED] = {"client", "reconnected to", PINFOLD_LOG_LEVEL_INFO},
    [LOST] = {"client", "lost the connection to", PINFOLD_LOG_LEVEL_WARNING},
    [NO_MASTER] = {"recipes", "this worker receives no jobs", PINFOLD_LOG_LEVEL_WARNING},
    [SAME_ID] = {"recipes", "needs a unique name", PINFOLD_LOG_LEVEL_WARNING},
    [UNSERVED] = {"recipes", "a submitted job is still waiting", PINFOLD_LOG_LEVEL_WARNING},
    [NO_RETENTION] = {"recipes", "keep_results_ms", PINFOLD_LOG_LEVEL_WARNING},
};
static tally_t logged[MESSAGES];

static void on_log(void *user_data, int32_t level, const char *source, const char *message)
{
    (void)user_data;
    for (int i = 0; i < MESSAGES; i++) {
        if (strstr(message, EXPECTED[i].fragment) == NULL)
            continue;
        EXPECT(level == EXPECTED[i].level && strcmp(source, EXPECTED[i].source) == 0);
        tally_post(&logged[i]);
    }
}

static void expect_logged(int index)
{
    if (tally_take(&logged[index], SOON / 1000))
        return;
    fprintf(stderr, "missing log message: %s\n", EXPECTED[index].fragment);
    exit(1);
}

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data, (void)event;
}

static const pinfold_listener_t LISTENER = {on_event, NULL, NULL};

static void test_connection_messages(pinfold_client_t *client)
{
    EXPECT_OK(pinfold_server_crash(test_server));
    expect_logged(LOST);
    EXPECT_OK(pinfold_server_restart(test_server));
    expect_logged(RECONNECTED);
    EXPECT_OK(pinfold_client_exists(client, "/", NULL, SOON, NULL));
}

static tally_t cancelled;

static void on_cancelled(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_STATUS(PINFOLD_ERR_CANCELLED, pinfold_reply_status(reply));
    tally_post(&cancelled);
}

static void test_task_warnings(pinfold_client_t *client, pinfold_client_t *other)
{
    EXPECT_OK(pinfold_task_queue_submit(client, "/c-unserved", "", 0, NULL, SOON, NULL));
    EXPECT_OK(pinfold_worker_start(client, "/c-app", "host", 1, NULL, 0, &LISTENER, SOON, NULL));
    tally_init(&cancelled);
    EXPECT_OK(pinfold_worker_start_async(other, "/c-app", "host", 1, NULL, 0, &LISTENER,
                                         on_cancelled, NULL, NULL));
    uint64_t ticket = pinfold_last_ticket();
    expect_logged(SAME_ID);
    EXPECT_OK(pinfold_client_cancel(other, ticket));
    tally_wait(&cancelled);
    expect_logged(NO_MASTER);
    expect_logged(UNSERVED);
}

/* The warning about accumulated results must name the option that deletes them. */
static void test_retention_warning(pinfold_client_t *client)
{
    EXPECT_OK(pinfold_tree_ensure(client, "/c-kept/results", SOON, NULL));
    for (int done = 0; done < RESULTS; done += BATCH_SIZE) {
        pinfold_multi_t *multi = pinfold_multi_new();
        for (int i = done; i < done + BATCH_SIZE; i++) {
            char path[64];
            snprintf(path, sizeof path, "/c-kept/results/t-%010d", i);
            EXPECT_OK(pinfold_multi_create(multi, path, "", 0, PINFOLD_CREATE_MODE_PERSISTENT, NULL,
                                           0));
        }
        EXPECT_OK(pinfold_client_multi(client, multi, SOON, NULL));
        EXPECT_OK(pinfold_multi_free(multi));
    }
    EXPECT_OK(pinfold_master_start(client, "/c-kept", "m", 1,
                                   PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED, 0, 0, NULL, SOON,
                                   NULL));
    expect_logged(NO_RETENTION);
}

int main(void)
{
    for (int i = 0; i < MESSAGES; i++)
        tally_init(&logged[i]);
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_INFO, on_log, NULL, NULL));
    const char *hosts = start_server(1, NULL);
    pinfold_client_t *client = connect_to(hosts);
    test_connection_messages(client);
    pinfold_client_t *other = connect_to(hosts);
    test_task_warnings(client, other);
    test_retention_warning(client);
    EXPECT_OK(pinfold_client_free(other));
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_log_listen(0, NULL, NULL, NULL));
    stop_server();
    return 0;
}
