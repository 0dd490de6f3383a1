/* Tests that a client with a worker rejects blocking drain calls from its own callbacks. A drain
 * waits for tasks to finish. The worker receives those tasks through callbacks, so the call would
 * deadlock. */

#include "../events.h"

#define ROOT "/c-drain"
#define LEAST_LOADED PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED

static tally_t done;

static void on_drained(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data;
    EXPECT_OK(pinfold_reply_status(reply));
    tally_post(&done);
}

static void on_task(void *user_data, const pinfold_recipe_event_t *event)
{
    pinfold_client_t *client = user_data;
    const pinfold_status_t error = PINFOLD_ERR_WOULD_DEADLOCK;
    if (event->kind != PINFOLD_RECIPE_EVENT_ASSIGNED)
        return;
    EXPECT_STATUS(error, pinfold_worker_drain(client, event->recipe, PINFOLD_FOREVER, NULL));
    EXPECT_STATUS(error, pinfold_task_queue_drain(client, ROOT, PINFOLD_FOREVER, NULL));
    EXPECT_STATUS(error, pinfold_task_queue_drain_worker(client, ROOT, "w", PINFOLD_FOREVER, NULL));
    EXPECT_OK(pinfold_worker_drain_async(client, event->recipe, on_drained, NULL, NULL));
    EXPECT_OK(pinfold_worker_complete(client, event->recipe, event->task, "", 0, event->token, SOON,
                                      NULL));
}

/* This client runs no worker, so its callbacks are allowed to block on a drain. */
static void on_submitted(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    EXPECT_OK(pinfold_task_queue_drain(user_data, ROOT, SOON, NULL));
    tally_post(&done);
}

int main(int argc, char **argv)
{
    tally_init(&done);
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    EXPECT_OK(pinfold_master_start(other, ROOT, "m", 3, LEAST_LOADED, 0, 0, NULL, SOON, NULL));
    pinfold_listener_t listener = {on_task, client, count_release};
    EXPECT_OK(pinfold_worker_start(client, ROOT, "w", 1, NULL, 0, &listener, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_submit_async(other, ROOT, "", 0, NULL, on_submitted, other, NULL));
    tally_wait(&done);
    tally_wait(&done);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 1);
    stop_server();
    return 0;
}
