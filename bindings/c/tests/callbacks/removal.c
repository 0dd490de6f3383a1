/* Tests that removing a callback waits for it, so that its code and data can then be unloaded. */

#include "../expect.h"

#define RECIPE_PATH "/c-removal-lock"

static tally_t entered, unblocked;

/* Keeps a callback running for long enough that a removal which does not wait returns first. */
static void linger(void)
{
    tally_post(&entered);
    usleep(100000);
}

static void on_change(void *user_data, const pinfold_watch_event_t *event)
{
    (void)user_data, (void)event;
    linger();
}

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data, (void)event;
    linger();
}

static void on_log(void *user_data, int32_t level, const char *source, const char *message)
{
    (void)user_data, (void)level, (void)source, (void)message;
    linger();
}

static void expect_released(void)
{
    EXPECT(atomic_exchange(&released, 0) == 1);
    while (tally_take(&entered, 0))
        continue;
}

/* Sets a watch, and returns its ID once its callback is running. */
static uint64_t busy_watch(pinfold_client_t *client)
{
    pinfold_watcher_t watcher = {on_change, NULL, count_release};
    EXPECT_OK(pinfold_client_add_watch(client, "/c-removal", PINFOLD_WATCH_MODE_PERSISTENT,
                                       &watcher, SOON, NULL));
    uint64_t watch = pinfold_last_ticket();
    EXPECT_OK(pinfold_client_set(client, "/c-removal", "", 0, PINFOLD_ANY_VERSION, SOON, NULL));
    tally_wait(&entered);
    return watch;
}

static uint64_t acquire(pinfold_client_t *client, pinfold_recipe_fn callback)
{
    pinfold_listener_t listener = {callback, NULL, count_release};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_lock_acquire(client, RECIPE_PATH, "", 0, PINFOLD_LOCK_LAYOUT_PINFOLD,
                                   PINFOLD_FOREVER, &listener, SOON, &reply));
    return recipe_of(reply);
}

static void test_watches(pinfold_client_t *client)
{
    create_node(client, "/c-removal", "");
    EXPECT_OK(pinfold_client_remove_watches(client, busy_watch(client), PINFOLD_FOREVER, NULL));
    expect_released();
    busy_watch(client);
    EXPECT_OK(pinfold_client_remove_all_watches(client, "/c-removal", PINFOLD_WATCH_TYPE_ANY, SOON,
                                                NULL));
    expect_released();
}

static void test_recipes(pinfold_client_t *client)
{
    EXPECT_OK(pinfold_hold_release(client, acquire(client, on_event), SOON, NULL));
    expect_released();

    uint64_t lost = acquire(client, on_event);
    EXPECT_OK(pinfold_tree_delete(client, RECIPE_PATH, SOON, NULL));
    tally_wait(&entered);
    pinfold_hold_release(client, lost, SOON, NULL);
    expect_released();
}

static void wait_for_caller(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data, (void)event;
    tally_wait(&unblocked);
}

static void test_callback_that_waits_for_the_caller(pinfold_client_t *client)
{
    EXPECT_OK(pinfold_hold_release(client, acquire(client, wait_for_caller), 2000, NULL));
    EXPECT(atomic_load(&released) == 0);
    tally_post(&unblocked);
    wait_for_releases(1);
    expect_released();
}

static void remove_self(void *user_data, int32_t level, const char *source, const char *message)
{
    (void)user_data, (void)level, (void)source, (void)message;
    EXPECT_OK(pinfold_log_listen(0, NULL, NULL, NULL));
    linger();
}

static void test_log(const char *hosts, pinfold_log_fn first, pinfold_log_fn replacement)
{
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_INFO, first, NULL, count_release));
    EXPECT_OK(pinfold_client_free(connect_to(hosts)));
    tally_wait(&entered);
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_ERROR, replacement, NULL, NULL));
    EXPECT(atomic_exchange(&released, 0) == 1);
    EXPECT_OK(pinfold_log_listen(0, NULL, NULL, count_release));
    expect_released();
}

int main(int argc, char **argv)
{
    tally_init(&entered);
    tally_init(&unblocked);
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    test_watches(client);
    test_recipes(client);
    test_callback_that_waits_for_the_caller(client);
    EXPECT_OK(pinfold_client_free(client));
    test_log(hosts, on_log, NULL);
    test_log(hosts, on_log, on_log);
    test_log(hosts, remove_self, NULL);
    stop_server();
    return 0;
}
