/* Tests that equal watchers are called once, and that each read's user_data is destroyed once. */

#include "../expect.h"

static pinfold_client_t *client;

struct counted {
    atomic_int references;
    atomic_int calls;
};

static void on_event(void *user_data, const pinfold_watch_event_t *event)
{
    (void)event;
    ((struct counted *)user_data)->calls++;
}

static void release(void *user_data)
{
    if (--((struct counted *)user_data)->references == 0)
        free(user_data);
}

static struct counted *new_counted(void)
{
    struct counted *counted = calloc(1, sizeof *counted);
    EXPECT(counted != NULL);
    counted->references = 1;
    return counted;
}

static const pinfold_watcher_t *retain(struct counted *counted)
{
    static pinfold_watcher_t watcher = {on_event, NULL, release};
    counted->references++;
    watcher.user_data = counted;
    return &watcher;
}

static void wait_for_callbacks(void)
{
    int count = released + 1;
    EXPECT_OK(pinfold_client_sync_async(client, "/", NULL, NULL, count_release));
    wait_for_releases(count);
}

int main(int argc, char **argv)
{
    client = connect_to(start_server(argc, argv));
    struct counted *same = new_counted(), *other = new_counted();
    create_node(client, "/equal", "");
    EXPECT_OK(pinfold_client_get(client, "/equal", retain(other), SOON, NULL));
    for (int i = 0; i < 100; i++) {
        EXPECT_OK(pinfold_client_get(client, "/equal", retain(same), SOON, NULL));
        EXPECT_OK(pinfold_client_exists_async(client, "/equal", retain(same), NULL, NULL, NULL));
        EXPECT_OK(pinfold_client_get_children(client, "/equal", retain(same), SOON, NULL));
    }
    wait_for_callbacks();
    /* Ours, the last asynchronous read's, and the listings', as a blocking read destroys none. */
    EXPECT(same->references == 102);
    EXPECT_OK(pinfold_client_delete(client, "/equal", PINFOLD_ANY_VERSION, SOON, NULL));
    wait_for_callbacks();
    EXPECT(same->calls == 1 && same->references == 1);
    EXPECT(other->calls == 1 && other->references == 1);

    for (int i = 0; i < 2; i++)
        EXPECT_OK(pinfold_client_exists(client, "/equal", retain(same), SOON, NULL));
    EXPECT_OK(pinfold_client_remove_watches(client, pinfold_last_ticket(), SOON, NULL));
    EXPECT(same->references == 1);

    /* The client now has the last reference, and releases it when it closes. */
    for (int i = 0; i < 2; i++)
        EXPECT_OK(pinfold_client_exists(client, "/equal", retain(same), SOON, NULL));
    release(same);
    release(other);
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
