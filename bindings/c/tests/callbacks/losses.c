/* Tests that a loss is reported before a release, and that a timeout leaves no lock behind. */

#include "../expect.h"

#define EVENTS 250

static pinfold_client_t *holder, *rival;
static char znode[256];
static atomic_int changes, changes_at_loss, status_at_end;
static tally_t lost;

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_LOST) {
        changes_at_loss = changes;
        tally_post(&lost);
    }
}

static void on_end(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    EXPECT(event->kind == PINFOLD_RECIPE_EVENT_ENDED);
    status_at_end = pinfold_client_get(rival, znode, NULL, SOON, NULL);
}

static void on_change(void *user_data, const pinfold_watch_event_t *event)
{
    (void)user_data, (void)event;
    /* The first callback waits until the other events are queued, so they form one batch. */
    if (changes == 0)
        EXPECT_OK(pinfold_client_sync(holder, "/", SOON, NULL));
    if (changes++ == 1)
        EXPECT_OK(pinfold_client_delete(rival, znode, PINFOLD_ANY_VERSION, SOON, NULL));
    if (changes_at_loss == 0)
        usleep(20000);
}

static void acquire(void (*callback)(void *, const pinfold_recipe_event_t *))
{
    pinfold_listener_t listener = {callback, NULL, NULL};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_lock_acquire(holder, "/c-losses", NULL, 0, 0, -1, &listener, SOON, &reply));
    snprintf(znode, sizeof znode, "%s", pinfold_reply_path(reply));
    EXPECT_OK(pinfold_reply_free(reply));
}

static void loss_overtakes_waiting_callbacks(void)
{
    pinfold_watcher_t watcher = {on_change, NULL, NULL};
    acquire(on_event);
    create_node(rival, "/c-busy", "");
    EXPECT_OK(pinfold_client_add_watch(holder, "/c-busy", PINFOLD_WATCH_MODE_PERSISTENT, &watcher,
                                       SOON, NULL));
    pinfold_multi_t *multi = pinfold_multi_new();
    for (int i = 0; i < EVENTS; i++)
        EXPECT_OK(pinfold_multi_set(multi, "/c-busy", "", 0, PINFOLD_ANY_VERSION));
    EXPECT_OK(pinfold_client_multi(rival, multi, SOON, NULL));
    EXPECT_OK(pinfold_multi_free(multi));
    tally_wait(&lost);
    EXPECT(changes_at_loss < EVENTS / 2);
}

static void timeout_at_any_step_leaves_the_lock_free(void)
{
    pinfold_status_t status = PINFOLD_ERR_TIMEOUT;
    for (int64_t timeout_ms = 0; status != PINFOLD_OK; timeout_ms++) {
        pinfold_reply_t *reply;
        status = pinfold_lock_acquire(holder, "/c-steps", NULL, 0, 0, -1, NULL, timeout_ms, &reply);
        if (status == PINFOLD_OK)
            EXPECT_OK(pinfold_hold_release(holder, pinfold_reply_recipe(reply), SOON, NULL));
        else
            EXPECT(status == PINFOLD_ERR_TIMEOUT);
        EXPECT_OK(pinfold_reply_free(reply));
        EXPECT_OK(pinfold_lock_acquire(rival, "/c-steps", NULL, 0, 0, -1, NULL, SOON, &reply));
        EXPECT_OK(pinfold_hold_release(rival, recipe_of(reply), SOON, NULL));
    }
}

static void close_notifies_the_holder_before_it_releases(void)
{
    status_at_end = PINFOLD_ERR_TIMEOUT;
    acquire(on_end);
    EXPECT_OK(pinfold_client_free(holder));
    EXPECT_OK(status_at_end);
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_client_get(rival, znode, NULL, SOON, NULL));
}

static void read_in_partition(void *client, const pinfold_reply_t *reply)
{
    (void)reply;
    EXPECT_OK(pinfold_server_pause_link(test_server, pinfold_client_session_id(client)));
    /* The first read fails with the connection. The second waits for a new connection. */
    for (int i = 0; i < 2; i++)
        EXPECT_STATUS(PINFOLD_ERR_CONNECTION_LOSS, pinfold_client_get(client, "/", NULL, -1, NULL));
}

static void read_in_a_callback_yields_to_a_loss(const char *hosts)
{
    pinfold_client_options_t options = options_for(hosts);
    options.session_timeout_ms = 6000;
    EXPECT_OK(pinfold_client_connect(&options, &holder));
    acquire(on_event);
    EXPECT_OK(pinfold_client_sync_async(holder, "/", read_in_partition, holder, NULL));
    tally_wait(&lost);
    EXPECT_OK(pinfold_client_free(holder));
}

int main(void)
{
    const char *hosts = start_server(1, NULL);
    holder = connect_to(hosts);
    rival = connect_to(hosts);
    tally_init(&lost);
    loss_overtakes_waiting_callbacks();
    /* With some latency, the timeouts fall between the requests of an acquisition. */
    EXPECT_OK(pinfold_server_delay_link(test_server, 2, pinfold_client_session_id(holder)));
    timeout_at_any_step_leaves_the_lock_free();
    close_notifies_the_holder_before_it_releases();
    read_in_a_callback_yields_to_a_loss(hosts);
    EXPECT_OK(pinfold_client_free(rival));
    stop_server();
    return 0;
}
