/* The program of docs/coordination/znodes.md, with one function for each section. */

#include <pinfold.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static pinfold_client_t *client;

static void check(pinfold_status_t status)
{
    if (status != PINFOLD_OK) {
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
        exit(1);
    }
}

/* Creates a znode with the client's default ACL. `reply` may be NULL. */
static void create(const char *path, const char *text, int32_t mode, pinfold_reply_t **reply)
{
    check(pinfold_client_create(client, path, text, strlen(text), mode, NULL, 0, PINFOLD_FOREVER,
                                reply));
}

static pinfold_status_t set(const char *path, const char *text, int32_t version)
{
    return pinfold_client_set(client, path, text, strlen(text), version, PINFOLD_FOREVER, NULL);
}

/* Copies the znode's data, which is not NUL-terminated, to `text`, and returns its version. */
static int32_t get(const char *path, char *text, size_t size)
{
    pinfold_reply_t *reply;
    check(pinfold_client_get(client, path, NULL, PINFOLD_FOREVER, &reply));
    size_t length;
    const char *data = (const char *)pinfold_reply_data(reply, &length);
    snprintf(text, size, "%.*s", (int)length, data ? data : "");
    pinfold_stat_t stat;
    pinfold_reply_stat(reply, &stat);
    pinfold_reply_free(reply);
    return stat.version;
}

static void read_and_write(void)
{
    create("/demo", "", PINFOLD_CREATE_MODE_PERSISTENT, NULL);
    create("/demo/color", "red", PINFOLD_CREATE_MODE_PERSISTENT, NULL);
    check(set("/demo/color", "green", PINFOLD_ANY_VERSION));
    char color[16];
    int32_t version = get("/demo/color", color, sizeof color);
    printf("%s %d\n", color, version);

    pinfold_reply_t *reply;
    check(pinfold_client_get_children(client, "/demo", NULL, PINFOLD_FOREVER, &reply));
    for (size_t i = 0; i < pinfold_reply_child_count(reply); i++)
        puts(pinfold_reply_child(reply, i));
    pinfold_reply_free(reply);

    check(pinfold_client_delete(client, "/demo/color", PINFOLD_ANY_VERSION, PINFOLD_FOREVER, NULL));
    check(pinfold_client_exists(client, "/demo/color", NULL, PINFOLD_FOREVER, &reply));
    puts(pinfold_reply_stat(reply, NULL) ? "present" : "absent");
    pinfold_reply_free(reply);
}

/* Returns the reply for the sequential znode, which the caller must free. */
static pinfold_reply_t *create_other_kinds(void)
{
    create("/demo/web-1", "10.0.0.7:80", PINFOLD_CREATE_MODE_EPHEMERAL, NULL);

    create("/demo/orders", "", PINFOLD_CREATE_MODE_PERSISTENT, NULL);
    pinfold_reply_t *order;
    create("/demo/orders/o-", "tea", PINFOLD_CREATE_MODE_PERSISTENT_SEQUENTIAL, &order);
    puts(pinfold_reply_path(order));
    return order;
}

static void write_with_a_version(void)
{
    create("/demo/stock", "10", PINFOLD_CREATE_MODE_PERSISTENT, NULL);
    char stock[16];
    pinfold_status_t status;
    do {
        int32_t version = get("/demo/stock", stock, sizeof stock);
        snprintf(stock, sizeof stock, "%d", atoi(stock) - 1);
        status = set("/demo/stock", stock, version);
    } while (status == PINFOLD_ERR_BAD_VERSION); /* Another client has written in between. */
    check(status);
    puts(stock);
}

static void write_atomically(const char *order)
{
    pinfold_multi_t *ops = pinfold_multi_new();
    check(pinfold_multi_check(ops, "/demo/stock", 1));
    check(pinfold_multi_delete(ops, order, PINFOLD_ANY_VERSION));
    check(pinfold_multi_create(ops, "/demo/shipped", "tea", 3, PINFOLD_CREATE_MODE_PERSISTENT,
                               NULL, 0));
    check(pinfold_client_multi(client, ops, PINFOLD_FOREVER, NULL));
    pinfold_multi_free(ops);
}

/* Runs on the client's callback thread. */
static void on_event(void *has_fired, const pinfold_watch_event_t *event)
{
    if (event->kind == PINFOLD_EVENT_DATA_CHANGED)
        printf("data_changed %s\n", event->path);
    atomic_store((atomic_bool *)has_fired, true);
}

static void watch_for_one_change(void)
{
    static atomic_bool has_fired;
    pinfold_watcher_t watcher = {.callback = on_event, .user_data = &has_fired};
    check(pinfold_client_get(client, "/demo/stock", &watcher, PINFOLD_FOREVER, NULL));
    check(set("/demo/stock", "20", PINFOLD_ANY_VERSION));
    while (!has_fired)
        poll(NULL, 0, 10);
}

int main(void)
{
    pinfold_client_options_t options;
    check(pinfold_client_options_init(&options, sizeof options));
    options.hosts = getenv("PINFOLD_HOSTS") ? getenv("PINFOLD_HOSTS") : "127.0.0.1:2181";
    check(pinfold_client_connect(&options, &client));

    read_and_write();
    pinfold_reply_t *order = create_other_kinds();
    write_with_a_version();
    write_atomically(pinfold_reply_path(order));
    pinfold_reply_free(order);
    watch_for_one_change();

    check(pinfold_tree_delete(client, "/demo", PINFOLD_FOREVER, NULL));
    pinfold_client_free(client);
}
